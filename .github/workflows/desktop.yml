# A Workers developer's first hour: the README's two commands, and both ways to install the package.
name: macOS, Windows and the newest npm

on:
  push:
    branches: [main]
    paths-ignore: ["**.md", "docs/**"]
  pull_request:
    paths-ignore: ["**.md", "docs/**"]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  first-hour:
    runs-on: ${{ matrix.system }}
    timeout-minutes: 40
    strategy:
      fail-fast: false
      matrix:
        system: [macos-latest, windows-latest, ubuntu-latest]
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          cache: npm
      - if: runner.os == 'Linux'
        run: npm install --global npm@latest
      - name: npm start serves a put and a get
        run: |
          npm start &
          url='http://127.0.0.1:8787/kv?key=greeting'
          curl --fail --silent --retry 120 --retry-delay 5 --retry-all-errors -X PUT --data hello "$url"
          test "$(curl --fail "$url")" = hello
      - name: A project from the packed package passes its first test
        run: |
          npm pack
          tarball=$(echo quorate-*.tgz)
          mkdir ../app && mv "$tarball" ../app && cd ../app
          npm init -y && npm install "./$tarball"
          npx quorate init && npm install && npm test
      - name: The package installs from git
        if: runner.os == 'Linux'
        run: |
          git branch tested
          mkdir ../from-git && cd ../from-git
          npm init -y && echo allow-git=root >> .npmrc
          npm install "git+file://$GITHUB_WORKSPACE#tested"
          npx quorate --version
      - run: npm test
