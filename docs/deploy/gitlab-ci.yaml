# Only one pipeline deploys at a time, across all projects that use this lock name.
deploy:
  stage: deploy
  image: registry.example.com/tools:1 # which has leasehold, and LEASEHOLD_STORE is a masked variable
  script:
    - leasehold run --wait 1h --info "pipeline $CI_PIPELINE_ID" production -- ./deploy.sh
