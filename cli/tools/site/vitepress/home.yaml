# The top of the home page. The contents of the manual follow it.
layout: home
search: false
hero:
  name: denamo
  text: A key-value store that keeps accepting writes when machines fail
  tagline: The system of Amazon's Dynamo paper, in TypeScript for Deno. Any node answers any request, from its own client, from Redis clients, and over HTTP.
  image: { src: /playground.webp, alt: The playground shows a simulated cluster }
  actions:
    - { theme: alt, text: Break a cluster in your browser, link: /playground.html, target: _self }
features:
  - title: What does it promise?
    details: Eventual consistency that keeps concurrent writes, and atomic changes of one key.
    link: /concepts/consistency
  - title: What does it survive?
    details: One table says which calls work while nodes are down or cut off.
    link: /concepts/failure-modes
  - title: How fast is it?
    details: Measured throughput and latency, where it wins and where it loses.
    link: /operate/performance
  - title: Can it replace Redis?
    details: What is the same, what differs, and what is refused.
    link: /start/coming-from-redis
