# Runs the simulators on fresh seeds, and each soak run for an hour. A failed seed prints the command that replays it.
name: Nightly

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
          - --seeds 500 --slowDisks 1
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
          node-version: 26
          cache: npm
      - run: npm ci
      - run: npm run sim -- ${{ matrix.options }}

  progress:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          cache: npm
      - run: npm ci
      - run: npx vitest run test/sim/progress/progress.test.ts
        env:
          PROGRESS_SEEDS: "500"

  overload:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          cache: npm
      - run: npm ci
      - run: npx vitest run test/sim/overload/overload.test.ts -t "keep working through a peak"
        env:
          OVERLOAD_SEEDS: "500"

  soak:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        deployment: [edge, serverless]
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          cache: npm
      - run: npm ci
      - run: npm run bench -- --soak ${{ matrix.deployment }} --clients 2500
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: soak-${{ matrix.deployment }}
          path: soak-results
