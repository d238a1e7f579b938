# Runs what takes too long for every change. This workflow has only been checked by actionlint: it has never run.
name: Night

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  night:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v4
      - run: npx -y deno@2.9.6 task night --hours 4
      - name: Keep the output, the plans of failed histories and the surviving mutants
        if: always()
        uses: actions/upload-artifact@v4
        with:
          name: night
          path: dist/night
