# The parts of .ci/run as separate jobs, for the workflows CI and Release.
name: Linux

on:
  workflow_call:
    inputs:
      full:
        type: boolean
        required: true

permissions:
  contents: read

jobs:
  short:
    if: ${{ !inputs.full }}
    strategy:
      fail-fast: false
      matrix:
        short: [test newest check, process, acceptance, clients browser, sim]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The tests of upgrades start recorded releases from the history.
      - uses: ./.github/actions/programs
      - run: .ci/run ${{ matrix.short }}
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: times of ${{ matrix.short }}
          path: build/ci

  full:
    if: inputs.full
    strategy:
      fail-fast: false
      matrix:
        full: [test-all wheel newest check, process, acceptance, faults, clients, compare moves, howtos alerts, ledger shop-test browser, sim]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: ./.github/actions/programs
      - run: .ci/run --full ${{ matrix.full }}
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: times of ${{ matrix.full }}
          path: build/ci
