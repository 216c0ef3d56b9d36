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

# The tests that the build tag ci adds or extends. Steps released and schedules have two more packages of them.
step_slow() {
  local tagged tests paths=('*_test.go' ':!test/released' ':!internal/testutil/sim')
  seeded
  mapfile -t tagged < <(git grep --untracked -lE '^//go:build .*\bci\b' -- "${paths[@]}")
  tests=$({ grep -H ^func "${tagged[@]}"; git grep --untracked -pE '\blab\.(Slow|CI)\(' -- "${paths[@]}"; } | as_tests)
  listed "$tests" ./internal/redis/resp
}

step_demo() {
  go run ./cmd/lateral demo --redis --once
  go run ./cmd/lateral demo --once
}

# The latest release beside this build. Step upgrades has the older ones.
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
  named test/acceptance TestPage TestInvalidate TestReplicate || status=1
  as_redis || status=1
  subtests=JCS_3.2.1 named test/interop TestValues TestCommands || status=1
  return $status
}

# The comparisons with Redis 7.4, the version that Lateral reports. Debian has none, so they need micromamba.
as_redis() {
  local status=0
  if ! command -v micromamba >/dev/null && [ ! -d "$tools/servers/redis7" ]; then
    echo "skipped the comparisons with Redis 7.4: install micromamba"
    return
  fi
  named internal/redis/resp TestAnswersAsRedisDoes Test{Types,Sketches,Tiers,RemoteTierMerges,ExactTypes,RelayedTypes,LightTypes,Pipelines,Scenes,Messages,Scripts,Patterns,Fields}AsRedis || status=1
  named internal/redis/command TestScenariosAsRedis || status=1
  named internal/redis/script TestProgramsAsRedis TestCasesAsRedis || status=1
  return $status
}

# The packages whose work is to coordinate goroutines, and of the two with whole clusters the tests in which clients
# and nodes act at once. The search runs all tests under the detector, which takes ten times as long as without.
step_race() {
  local status=0 race=yes
  local clients='Loop|Concurrent|Track|Subscriber|Monitor|BlockedRead|Stop[DR]|CommandLock|Password|UsersAre|DefaultCluster|SnapshotHas|HalfWritten|TakeTurns'
  clients+='|Ordered(ReadsNever|PipelinesThrough|RollingRestart|Scenarios|Successor|Commit|Laggard|ReplicaCrashes|Watch|GoAPI)|OutcomesReachThe|DataOutlasts'
  local nodes='^Test(ThePage|Acks|Drain|OneLoader|Linearizable|Update|Watch|TakeOnce|Restart|JoinerMissesNoWrite|VerifyWhileWriting|StalledDiskWriter|TiersInOrder)$'
  seeded
  gotest -cpu 1 . ./web ./internal/storage/{changelog,disk,persist,remote,store} ./internal/cluster/{discovery,mesh,mesh/bus} \
    ./internal/regions/{exact,exact/consensus,fetch,lease,region,repair} ./internal/db ./internal/db/{replication,replication/replica,shared} \
    ./internal/redis/{resp/eventloop,forward,keyspace} || status=1
  gotest -cpu 1 -run "$clients|$nodes" ./internal/redis/resp ./internal/app/node || status=1
  named internal/db/backing Test{HandoverLosesNoReply,LossIsReportedUntilAcknowledged,KeysOfOtherClustersNeedAChoice} -cpu 1 || status=1
  named internal/storage/collection TestKeptValuesAreOverwritten || status=1 # only this build overwrites what was lent
  return $status
}

step_lint() {
  local status=0
  none "gofmt would change" "$(git ls-files -z '*.go' | xargs -0 gofmt -l 2>&1)" || status=1
  go mod tidy -diff || status=1
  go vet -tags ci ./... || status=1
  go -C test/api/program vet ./... || status=1 # uses the whole public API
  npm_install tsc "$typescript" && "$tools/tsc/node_modules/.bin/tsc" -p web || status=1
  go_tool staticcheck && GOGC=400 "$tools/bin/staticcheck" -tags ci ./... || status=1
  return $status
}

# Clusters in the fault simulator, in a checking build: all saved plans, and then fixed seeds.
step_schedules() {
  gotest ./internal/testutil/sim -skip '^TestSchedules$'
  passed internal/testutil/sim TestRegressions
  named internal/testutil/sim TestSchedules -rounds 1200
}
