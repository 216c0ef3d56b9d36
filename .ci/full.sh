# Part of .ci/run: the steps of the full suite. They take long, or their verdict can change without
# a commit: by real time, random input or a new advisory.

# These two lanes run side by side, because their processes spend much of the time waiting.
full_first=(processes exhaustive upgrades)
full_second=(browser jcs clients drivers transfer packages chart systemd fuzz modules workflow gosec advisories cross)
# These follow one at a time, because they measure memory or rely on timing.
full_foreground=(faults queues restarts soak large bytes capacity valkey tier peers)
# These get only idle time, so they must download nothing: under load a connection would time out.
full_background=(mutants simulation)

# All tests that no other step has, under the race detector: a new package needs no entry here.
step_processes() {
  local packages
  real_processes
  mapfile -t packages < <(go list ./... | grep -vE '^lateral/(test/(dashboard|interop|clients|drivers|valkey|transfer|released)|benchmarks/.*|packaging)$')
  # The longest packages come first, so that they do not run alone at the end.
  with_race -p 3 -skip '^(TestMutants.*|TestSoak|TestOneOrder|TestQueues.*|TestJobQueues|TestMemoryOfAJoin|TestMemoryCap|TestBeyondMemory|TestValkeyCluster|TestLarge(BacklogOfSidekiq|ResultsOfBullMQ|String))$' \
    lateral/test/acceptance lateral/test/exact lateral/internal/redis/resp "${packages[@]}"
  none "tests that need namespaces were skipped" "$(results processes | grep -E '^skip lateral/(test/acceptance|beacon|internal/ops/doctor|internal/ops/host) ')"
}

step_browser() { real_processes; with_race ./test/dashboard; }

# Every generation of JCS.
step_jcs() { real_processes; with_race ./test/interop; }

# These tests of benchmarks/redis have steps of their own, without the race detector.
bytes_tests='TestBytesOf.*'
capacity_tests='TestCapacity|TestFullCache|TestPeaks|TestHitRates|TestLargeCommands'

# Both benchmark programs with tiny counts, beside Redis, Sentinel, Hazelcast, Infinispan and otter.
step_peers() { real_processes; with_race -p 1 -tags otter ./benchmarks/... -skip "^($bytes_tests|$capacity_tests)\$"; }

# Redis clients, with their own test suites, and redis_exporter under Prometheus.
step_clients() { real_processes; LATERAL_EXHAUSTIVE=1 with_race ./test/clients; }

# The cache, session and lock drivers of frameworks.
step_drivers() { real_processes; LATERAL_EXHAUSTIVE=1 with_race ./test/drivers; }

# Clients race through one fault after the other. Beside other work its hosts would be slow, and their status would say so.
step_faults() { real_processes; runner=with_race named test/acceptance TestOneOrder; }

step_queues() {
  local status=0
  real_processes
  named test/exact TestQueues TestMemoryOfAJoin || status=1
  named test/acceptance TestJobQueues TestQueuesThroughUpgrade TestQueuesThroughBlips TestQueuesReturnLargeResults || status=1
  return $status
}

# Keys of a gigabyte, on default hosts, and five gigabytes through small ones. It needs 16 GB of memory and 12 GB of disk.
step_large() {
  real_processes
  LATERAL_EXHAUSTIVE=1 named test/acceptance TestLargeBacklogOfSidekiq TestLargeResultsOfBullMQ TestLargeString TestMemoryCap
}

# What each write costs on the link and on disk, beside Valkey.
step_bytes() { real_processes; gotest ./benchmarks/redis -run "^($bytes_tests)\$"; }

# Keys per resident byte beside Valkey, the peaks of a full host, its large commands, and its hit rates.
step_capacity() { real_processes; gotest ./benchmarks/redis -run "^($capacity_tests)\$"; }

step_valkey() { real_processes; gotest ./test/valkey; }

# Ten times the memory of a host, on a Valkey Cluster.
step_tier() {
  local status=0
  real_processes
  named test/acceptance TestBeyondMemory || status=1
  named internal/db/backing TestValkeyCluster || status=1
  return $status
}

# Data goes from Redis and Valkey to Lateral and back.
step_transfer() { real_processes; with_race ./test/transfer; }

step_packages() { real_processes; with_race ./packaging -skip '^(TestSystemd|TestConnectionsUnderSystemd|TestUpgradeUnderApplications|TestUnit|TestChart.*|TestRelease)$'; }

# What needs Helm: the chart's lint, the schemas of Kubernetes and compose, the pods as processes, and the files of a release.
step_chart() {
  local values
  export PATH=$tools/helm/bin:$PATH
  for values in packaging/testdata/values/*.yaml; do
    helm lint --strict --kube-version 1.30.0 --values "$values" contrib/helm/lateral
  done
  (unoptimized k8s.io/... sigs.k8s.io/...
    go -C packaging/schema test -count=1 ./...) # the test cache does not see files above a module
  real_processes
  runner=with_race named packaging TestChart TestChartAfterTheLossOfAllPods TestChartWithLightSidecars TestRelease
}

step_systemd() { real_processes; runner=with_race named packaging TestSystemd TestUnit; }

# Clients stay connected through restarts and upgrades under systemd.
step_restarts() { real_processes; named packaging TestConnectionsUnderSystemd TestUpgradeUnderApplications; }

# An upgrade, and four minutes of tasks and faults under applications, from a new seed. A failure prints how to repeat it.
step_soak() { real_processes; named test/soak TestSoak; }

# The unit tests with all their seeds and sizes, and new inputs for property tests.
step_exhaustive() { LATERAL_EXHAUSTIVE=1 gotest ./...; }

# The tests of step released, with the releases and variants that the gate leaves out.
step_upgrades() {
  real_processes
  go_tool apidiff
  LATERAL_EXHAUSTIVE=1 gotest ./test/released
}

# The other modules: clients, an example, and the test of the schemas. And the file that needs otter.
step_modules() {
  local file
  unoptimized modernc.org/... k8s.io/... sigs.k8s.io/...
  for file in $(git ls-files '*/go.mod'); do
    go -C "${file%/*}" vet ./...
    go -C "${file%/*}" mod tidy -diff
  done
  go -C examples/readcache test ./...
  go vet -tags otter ./benchmarks/jcs
}

# actionlint also has shellcheck read the scripts in it.
step_workflow() {
  go_tool actionlint
  "$tools/bin/actionlint" .github/workflows/*.yml
  shellcheck packaging/release.sh .ci/exec-race
}

# The packages that read untrusted input.
step_gosec() {
  # Excluded: conversions of numbers (G115; limits are tested), paths and programs from the operator (G304, G204), jitter by math/rand (G404),
  # SHA-1 as the name of a script (G401, G505), TLS that VerifyConnection checks (G402), a nonce that is random (G407).
  (unoptimized github.com/... google.golang.org/... cloud.google.com/... go.opentelemetry.io/...
    go_tool gosec)
  # Without GOSECGOVERSION it runs "go list" for each statement.
  GOSECGOVERSION=$toolchain GOGC=400 "$tools/bin/gosec" -quiet -severity medium -confidence medium -exclude=G115,G204,G304,G401,G402,G404,G407,G505 \
    ./secret ./web ./internal/redis/... ./internal/transfer/{backup,restore} ./internal/app/node ./internal/cluster/mesh/... ./internal/regions/{fetch,lease,repair,jcs/link} ./internal/db/order/... ./internal/ops/history ./internal/cluster/netconn ./internal/cluster/rawsock ./internal/cluster/discovery ./beacon ./internal/cluster/jcs/... ./javaser ./internal/storage/remote ./internal/storage/changelog ./internal/cluster/converge ./internal/storage/collection ./internal/regions/exact/consensus ./internal/regions/exact ./internal/base/textenc ./ccf ./cmd/lateral ./internal/app/cli/... ./internal/app/service ./internal/ops/inspect ./internal/app/ccffiles .
}

# Known vulnerabilities, and retracted versions, of what the packages are built from.
step_advisories() {
  local reports retracted vulndb=https://vuln.go.dev
  if ! curl -fsS --max-time 20 -o /dev/null "$vulndb/index/db.json" 2>/dev/null; then
    reports=$(cd / && go mod download -json golang.org/x/vulndb@latest | sed -n 's/.*"Dir": "\(.*\)".*/\1/p') # the same reports, by the module proxy
    rm -rf "$tools/vulndb"
    go run .ci/vulndb.go "$reports" "$tools/vulndb"
    vulndb="file://$tools/vulndb"
  fi
  GOGC=400 go run "$govulncheck" -db "$vulndb" ./...
  retracted=$(go list -m -u -f '{{if .Retracted}}{{.Path}} {{.Version}}: {{.Retracted}}{{end}}' $(go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}}{{end}}{{end}}' ./... | sort -u))
  none "retracted" "$retracted"
}

step_cross() { GOGC=400 go run .ci/typecheck.go darwin/arm64 windows/amd64 linux/arm64; }

# Each rule that has a switch in internal/testutil/mutant is turned off in turn, and a test must notice.
step_mutants() {
  real_processes
  gotest -p 1 -run '^TestMutants' ./internal/testutil/sim ./internal/regions/exact/consensus
  none "skipped" "$(results mutants | grep ^skip)"
}

# Schedules and walks of the rules from seeds that are new at each run, and the saved plans with 20 seeds each.
# A failure prints how to repeat it.
step_simulation() {
  local status=0
  named internal/testutil/sim TestSchedules -from new -rounds 3600 || status=1
  named internal/testutil/sim TestRegressions -rounds 20 || status=1
  named internal/db/order/view TestRandomWalks -first-walk "$SRANDOM" -walks 2000 || status=1
  return $status
}

# Random inputs, FUZZTIME for each target. Give a number: with a duration, fuzzing may fail at its own deadline.
step_fuzz() {
  local dir target out status=0
  unoptimized lateral/...
  for dir in $(git grep -l '^func Fuzz' '*_test.go' | xargs -n1 dirname | sort -u); do
    go test -c -vet=off -ldflags='-s -w' -fuzz . -o "$logs/fuzz.test" "./$dir"
    for target in $(sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\).*/\1/p' "$dir"/*_test.go); do
      out=$(cd "$dir" && "$logs/fuzz.test" -test.run '^$' -test.fuzz "^$target\$" -test.fuzztime "${FUZZTIME:-4000x}" \
        -test.fuzzcachedir "$logs/corpus/$dir" 2>&1) || { echo "$out"; status=1; }
      printf '%-24s %-28s %s\n' "$dir" "$target" "$(grep -o 'execs: [0-9]*' <<<"$out" | tail -1)"
    done
  done
  return $status
}
