# Runs the simulator on fresh seeds. A failure prints the command that replays it.
name: Nightly seeds

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  simulate:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        options:
          - --seeds 3000
          - --seeds 500 --badDisks 1
          - --seeds 500 --sleep 1
          - --seeds 500 --elections 1
          - --seeds 500 --shrink 1
          - --seeds 500 --readLeases 1
          - --seeds 300 --serverless rosters
          - --seeds 300 --serverless controller
          - --seeds 300 --serverless restore
          - --seeds 300 --serverless functions
          - --seeds 300 --serverless relays
          - --seeds 300 --serverless regions
          - --seeds 500 --serverless pages
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 24
          cache: npm
      - run: npm ci
      - run: npm run sim -- ${{ matrix.options }}
