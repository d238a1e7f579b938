# The top of the home page, which follows the README. The contents of the manual come after it.
layout: home
search: false
hero:
  name: denamo
  text: A distributed, highly available key-value store
  tagline: Amazon's Dynamo in TypeScript for Deno. It keeps accepting writes when machines fail, and suits sessions, shopping carts, counters and locks.
  image: { src: /playground.webp, alt: The playground shows a simulated cluster }
  actions:
    - { theme: alt, text: Break a cluster in your browser, link: /playground.html, target: _self }
features:
  - title: No single point of failure
    details: Any node serves any request. Each key has three replicas, which you can spread across availability zones.
    link: /concepts/failure-modes
  - title: Strong or eventual consistency
    details: Chosen per key, with compare-and-set, atomic counters and locks.
    link: /concepts/consistency
  - title: The Redis protocol
    details: Use a Redis client in any language, with collections, Lua scripts and Pub/Sub.
    link: /start/coming-from-redis
  - title: TypeScript and HTTP
    details: A client for Deno and Node, and an HTTP API, with TTLs, watches and range queries.
    link: /develop/client
  - title: Online scaling
    details: Add and remove nodes under load, with rolling upgrades and backups.
    link: /operate/scaling
  - title: Security
    details: TLS for clients and between nodes, and users with permissions by key prefix.
    link: /operate/security
  - title: Monitoring
    details: A built-in dashboard, Prometheus metrics and alerts, and tracing with Jaeger.
    link: /operate/monitoring
  - title: Fault simulation
    details: Run a cluster inside your own tests, with reproducible crashes and network partitions.
    link: /develop/testing
