# .gitlab-ci.yml: as many jobs work at once as there are seats, where a resource_group allows one.
# Set SEATKEEPER_ADDR and SEATKEEPER_TOKEN (masked, role client) as CI/CD variables.
simulate:
  tags: [solver] # runners with Seatkeeper installed
  timeout: 4h # includes the wait
  parallel:
    matrix:
      - MODEL: [wing, tail, gear]
  script:
    - |
      seatkeeper run solver --wait 2h --on-lost term --instance-id "gitlab-$CI_JOB_ID" -- solve "$MODEL"
  retry:
    max: 2
    exit_codes: [69, 75] # no cluster, no seat
