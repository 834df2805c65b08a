# .github/workflows/simulate.yml: as many jobs work at once as there are seats, the others wait in order.
name: simulate
on: [push]
jobs:
  simulate:
    runs-on: [self-hosted, linux] # with Seatkeeper installed
    timeout-minutes: 240 # includes the wait
    strategy:
      matrix:
        model: [wing, tail, gear]
    steps:
      - uses: actions/checkout@v4
      - env:
          SEATKEEPER_ADDR: ${{ vars.SEATKEEPER_ADDR }}
          SEATKEEPER_TOKEN: ${{ secrets.SEATKEEPER_TOKEN }} # role client
          MODEL: ${{ matrix.model }}
        # With exec the signal of a cancelled job reaches "run", which returns the seat.
        run: |
          exec seatkeeper run solver --wait 2h --on-lost term --instance-id "github-$GITHUB_RUN_ID-$MODEL" -- solve "$MODEL"
