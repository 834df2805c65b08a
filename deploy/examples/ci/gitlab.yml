# Save as .gitlab-ci.yml. Unlike a resource_group, which runs one job at a time, this runs as many jobs as there are seats.
# Set the CI/CD variables SEATKEEPER_ADDR and SEATKEEPER_TOKEN (masked; an access token with the client role).
simulate:
  tags: [solver] # runners that have Seatkeeper installed
  timeout: 4h # includes the time spent waiting for a seat
  parallel:
    matrix:
      - MODEL: [wing, tail, gear]
  script:
    - |
      seatkeeper run solver --wait 2h --on-lost term --instance-id "gitlab-$CI_JOB_ID" -- solve "$MODEL"
  retry:
    max: 2
    exit_codes: [69, 75] # 69: the cluster is unreachable; 75: no seat is free
