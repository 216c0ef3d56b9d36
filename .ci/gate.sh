# Part of .ci/run: the steps of the gate. A check belongs here only if its verdict depends on the
# commit alone: not on the date, on random input or on the machine's speed.

gate_foreground=(test slow demo released smoke race)
gate_background=(lint schedules)

# Property tests draw their inputs from this seed. The search draws new ones.
seeded() { export RAPID_SEED=1; }

step_build() {
  go build -tags ci ./...
  go_tool gotestsum
}

# The README's command. Its tests get a go that cannot compile, so one that starts a build fails.
step_test() {
  seeded
  tags='' gotest -exec 'env GOFLAGS=-toolexec=false' ./...
}

# All tests again, with those that the build tag ci adds. Step schedules tests the simulator.
step_slow() {
  seeded
  gotest ./internal/redis/resp $(packages_outside test/released internal/testutil/sim) # the slowest package starts first
  tags=ci,plainchunks gotest ./internal/storage/store # the memory layout of later Go releases
}

step_demo() {
  go run ./cmd/lateral demo --redis --once
  go run ./cmd/lateral demo --once
}

# This build against the latest release.
step_released() {
  real_processes
  go_tool apidiff
  gotest -failfast -parallel 4 ./test/released # when the builds cannot talk, each test waits a minute
}

# Real processes, in tests that wait only for conditions.
step_smoke() {
  local status=0
  real_processes
  seeded
  must_pass "$(marked smoke . ':!internal/redis' ':!test/interop')" -p 1 || status=1
  subtests=JCS_3.2.1 must_pass "$(marked smoke test/interop)" || status=1
  # Replies are compared with Redis 7.4, the version that Lateral reports. Debian does not have that version.
  must_pass "$(marked smoke internal/redis)" -p 1 || status=1
  return $status
}

# The packages that coordinate goroutines, and the marked tests of other packages. The race detector makes
# a test ten times slower, so only the search uses it on all tests.
step_race() {
  local status=0 race=yes
  seeded
  gotest -cpu 1 . ./internal/app/web ./internal/storage/{changelog,disk,persist,remote,store} ./internal/cluster/{discovery,mesh,mesh/bus} \
    ./internal/regions/{fetch,lease,region,repair} ./internal/db ./internal/db/{replication,replication/replica,settingstore} \
    ./internal/redis/{resp/eventloop,forward,keyspace} || status=1
  listed "$(marked race .)" -cpu 1 || status=1
  return $status
}

step_lint() {
  local status=0
  none "gofmt would change" "$(git ls-files -z '*.go' | xargs -0 gofmt -l 2>&1)" || status=1
  go mod tidy -diff || status=1
  go vet -tags ci $(all_packages) || status=1
  go build $(packages_in benchmarks examples) || status=1 # without the tag, as the manual runs them
  npm_install tsc "$typescript" && "$tools/tsc/node_modules/.bin/tsc" -p internal/app/web || status=1
  go_tool staticcheck && GOGC=400 "$tools/bin/staticcheck" -tags ci $(all_packages) || status=1
  return $status
}

# Clusters in the fault simulator, in a checking build: all saved plans, and then fixed seeds.
step_schedules() {
  gotest ./internal/testutil/sim -skip '^TestSchedules$'
  passed ./internal/testutil/sim TestRegressions
  must_pass './internal/testutil/sim TestSchedules' -rounds 1200
  must_pass './internal/testutil/sim TestSchedules' -flavour arbiter -rounds 200
}
