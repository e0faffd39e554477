# Holds a lock across steps. Not for ZooKeeper, which caps the TTL at its session timeout.
# If one command can do all the work, prefer `leasehold run`: see gitlab-ci.yaml.
name: deploy
on:
  push: { branches: [main] }
jobs:
  deploy:
    runs-on: ubuntu-latest
    container: registry.example.com/tools:1 # which has leasehold
    env:
      LEASEHOLD_STORE: ${{ secrets.LEASEHOLD_STORE }}
    steps:
      - uses: actions/checkout@v4
      - id: lock
        run: |
          holder=$(leasehold acquire production --ttl 30m --wait 1h --info "run ${{ github.run_id }}")
          echo "holder=$holder" >> "$GITHUB_OUTPUT"
      # The lock is not renewed, so the timeouts must add up to less than its TTL.
      - run: ./migrate.sh
        timeout-minutes: 10
      - run: ./deploy.sh
        timeout-minutes: 15
      - if: always() && steps.lock.outputs.holder
        run: leasehold release production --holder "${{ steps.lock.outputs.holder }}"
