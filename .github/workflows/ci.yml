# Calls the make targets of CONTRIBUTING.md. It has never run: only actionlint has checked it.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          # the tests of upgrades take earlier releases from the history
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - uses: mamba-org/setup-micromamba@v3
      - run: make demo
      - run: make check
      - run: make test
      - run: make site
      - name: Let root use this checkout
        run: sudo git config --system --add safe.directory "$PWD"
      - run: sudo env "PATH=$PATH" make test-interop SHORT=1
      - run: sudo env "PATH=$PATH" make test-system

  macos:
    runs-on: macos-15
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - run: make test-laptop

  release:
    if: startsWith(github.ref, 'refs/tags/v')
    needs: [linux, macos]
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - uses: mamba-org/setup-micromamba@v3
      - run: make release
      - uses: actions/upload-artifact@v7
        with:
          name: encamp-${{ runner.arch }}
          path: dist/
          if-no-files-found: error
