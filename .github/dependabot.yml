# Proposes new versions of the actions that the workflows use.
version: 2
updates:
  - package-ecosystem: github-actions
    directory: /
    schedule: { interval: weekly }
    cooldown: { default-days: 7 } # a hijacked version is usually withdrawn by then
    groups:
      actions: { patterns: ["*"] }
