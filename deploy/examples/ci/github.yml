# Save as .github/workflows/simulate.yml. Each job waits in the queue for a free seat before it runs the solver.
name: simulate
on: [push]
jobs:
  simulate:
    runs-on: [self-hosted, linux] # a runner that has Seatkeeper installed
    timeout-minutes: 240 # includes the time spent waiting for a seat
    strategy:
      matrix:
        model: [wing, tail, gear]
    steps:
      - uses: actions/checkout@v4
      - env:
          SEATKEEPER_ADDR: ${{ vars.SEATKEEPER_ADDR }}
          SEATKEEPER_TOKEN: ${{ secrets.SEATKEEPER_TOKEN }} # an access token with the client role
          MODEL: ${{ matrix.model }}
        # exec lets Seatkeeper receive the signal when the job is canceled, so that it releases the seat.
        run: |
          exec seatkeeper run solver --wait 2h --on-lost term --instance-id "github-$GITHUB_RUN_ID-$MODEL" -- solve "$MODEL"
