# Every suite, with etcd, Chromium and the other external tools.
name: All tests

# The quick workflow checks the documents' links and code.
on:
  push:
    branches: [main]
    paths-ignore: ["**.md", "docs/images/**"]
  pull_request:
    paths-ignore: ["**.md", "docs/images/**"]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  all:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        arguments: ["", "--extended"]
    # The script installs Debian's packages.
    container:
      image: node:26-bookworm
      # Tests kill processes, whose orphans need an init to reap them. One calls `unshare --net`, which needs SYS_ADMIN.
      options: --init --shm-size=1g --cap-add=SYS_ADMIN
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests take the last release from the history.
          fetch-depth: 0
      - name: Give the checkout to the container's user, as git requires
        run: chown -R "$(id -u):$(id -g)" .
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/setup-go@v6
        with:
          go-version-file: test/interop/generated-clients/go.mod
      - run: bash .ci/run ${{ matrix.arguments }}
