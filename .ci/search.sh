# Part of .ci/run: the search for unknown faults. Its inputs are new at each run, so it is no part of a verdict
# on a commit. A failure prints how to repeat it.

# The steps in the order in which they run. Time that one leaves goes to the later ones, and the last takes any amount.
search=(races exhaustive variants fuzz soaks walks plans seeds)
# Their shares of the time. The simulator (seeds, plans) and the soak runs have found most of the faults that lost data.
declare -A share=([races]=16 [exhaustive]=7 [variants]=10 [fuzz]=4 [soaks]=20 [walks]=2 [plans]=4 [seeds]=30)
# With fewer minutes than these a step would do little but compile. It is then left out, unless it was named.
declare -A least_minutes=([races]=10 [exhaustive]=5 [variants]=10 [fuzz]=3 [soaks]=15 [walks]=1 [plans]=3 [seeds]=0)

# seconds_of DURATION converts a text such as 1h30m. It fails for any other text, and for zero.
seconds_of() {
  [[ $1 =~ ^(([0-9]{1,6})h)?(([0-9]{1,6})m)?(([0-9]{1,6})s)?$ ]] || return
  local seconds=$((10#0${BASH_REMATCH[2]} * 3600 + 10#0${BASH_REMATCH[4]} * 60 + 10#0${BASH_REMATCH[6]}))
  [ $seconds -gt 0 ] && echo $seconds
}

# run_search SECONDS divides that time among the wanted steps, or among all.
run_search() {
  local name allowed shares=0 chosen=("${wanted[@]}") steps=()
  for name in "${search[@]}"; do
    has "$name" "${chosen[@]:-$name}" || continue
    steps+=("$name")
    shares=$((shares + share[$name]))
  done
  wanted=()
  for name in "${steps[@]}"; do
    allowed=$((($1 - SECONDS) * share[$name] / shares))
    allowed=$((allowed > 0 ? allowed : 0))
    shares=$((shares - share[$name]))
    if [ ${#chosen[@]} = 0 ] && [ $allowed -lt $((least_minutes[$name] * 60)) ]; then
      echo "== $name is left out: it needs ${least_minutes[$name]}m, and its share is ${allowed}s"
      continue
    fi
    wanted+=("$name")
    deadline=$((SECONDS + allowed)) test_timeout=2h run "$name"
  done
}

# seconds_left prints the time until the step's deadline. It is at least 1, because 0 would mean no limit.
seconds_left() { echo $((deadline > SECONDS ? deadline - SECONDS : 1)); }

# until_deadline COMMAND... ends the command with its children at the step's deadline, and then marks the step as cut.
until_deadline() {
  local status=0 scratch
  # A test that is ended leaves its files behind. The name is short, since it becomes part of the paths of sockets.
  scratch=$(mktemp -d -t XXXX)
  chmod 1777 "$scratch"
  TMPDIR=$scratch timeout "$(seconds_left)" "$@" &
  trap "kill $!; exit 130" INT TERM # timeout has a process group of its own, which the terminal does not signal
  wait $! || status=$?
  trap - INT TERM
  rm -rf --one-file-system "$scratch" 2>/dev/null || true
  [ $status = 124 ] || return $status
  touch "$logs/$step.cut"
}

# shuffled COMMAND... runs lines of shell in random order until the deadline, so that short searches do not all omit the same.
shuffled() {
  local line lines status=0
  mapfile -t lines < <(shuf -e "$@")
  for line in "${lines[@]}"; do
    if is_cut; then
      echo "not begun: $line"
      continue
    fi
    (eval "$line") || status=1
    ! is_cut || echo "not finished: $line"
  done
  return $status
}

# The unit tests and the tests of real processes under the race detector.
step_races() {
  all_tools=yes step_install
  race=yes shuffled 'real_processes; gotest $(packages_of '{processes,acceptance,exact,faults,browser,jcs,transfer}' | shuf)' \
    'gotest $(packages_of '{tier,mutants}')' # their long tests would take hours
}

# The unit tests with all their seeds and sizes, and new inputs for property tests.
step_exhaustive() { LATERAL_EXHAUSTIVE=1 gotest $(all_packages | shuf); }

# The cases and rounds of real processes that the release check and the nightly steps leave out.
step_variants() {
  all_tools=yes step_install
  real_processes
  LATERAL_EXHAUSTIVE=1 shuffled 'gotest -p 1 $(packages_of '{faults,failover,benchmarks}')'
}

# fuzz_targets prints "./DIRECTORY TARGET" for each fuzz target.
fuzz_targets() { git grep --untracked '^func Fuzz' -- '*_test.go' | as_tests | sort; }

# Random inputs, FUZZTIME for each target in turn. Give a number: with a duration, fuzzing may fail at its own deadline.
step_fuzz() {
  local packages
  unoptimized lateral/...
  mapfile -t packages < <(fuzz_targets | awk '{ print "fuzz_package", $1 }' | uniq)
  until is_cut; do shuffled "${packages[@]}"; done
}

# fuzz_package DIRECTORY keeps the inputs that reach new code, so that the next search goes on from them.
fuzz_package() {
  local target status=0
  until_deadline go test -c -tags ci -vet=off -ldflags='-s -w' -fuzz . -o "$logs/fuzz.test" "$1" || return
  for target in $(fuzz_targets | awk -v dir="$1" '$1 == dir { print $2 }' | shuf); do
    ! is_cut || break
    until_deadline env -C "$1" "$logs/fuzz.test" -test.run '^$' -test.fuzz "^$target\$" -test.fuzztime "${FUZZTIME:-20000x}" \
      -test.fuzzcachedir "$tools/corpus/$1" >"$logs/fuzz.out" 2>&1 || { cat "$logs/fuzz.out"; status=1; }
    printf '%-36s %-20s %s\n' "$1" "$target" "$(grep -o 'execs: [0-9]*' "$logs/fuzz.out" | tail -1)"
  done
  return $status
}

# Soak runs of up to an hour, from new seeds. A run is never cut, because it has to take its machines down.
step_soaks() {
  local seconds setup=420
  all_tools=yes step_install
  real_processes
  while seconds=$(($(seconds_left) - setup)); [ $seconds -ge 60 ]; do
    deadline='' must_pass "./test/soak TestSoak" -duration $((seconds < 3600 ? seconds : 3600))s
  done
  passed ./test/soak TestSoak || { echo "a soak run needs 9 minutes"; return 1; }
}

# Random walks through the rules of views.
step_walks() {
  local clean=0 batch=200
  until is_cut; do
    must_pass "./internal/db/replication/view TestRandomWalks" -first-walk "$SRANDOM" -walks $batch
    is_cut || clean=$((clean + batch))
  done
  echo "$clean clean walks for each kind of cluster"
}

# The plans that have once failed, with new orders of goroutines.
step_plans() { simulate TestPlansWithNewSeeds; }

# New schedules. The more faults a flavour has found, the more time it gets.
step_seeds() { simulate TestNewSeeds; }

# simulate TEST runs a search of the simulator, which ends by itself, and prints its counts.
simulate() {
  local status=0 seconds
  go test -c -tags ci -vet=off -o /dev/null ./internal/testutil/sim # so that compiling counts against the time
  seconds=$(seconds_left)
  deadline='' test_timeout=$((seconds + 1800))s must_pass "./internal/testutil/sim $1" -duration "${seconds}s" || status=$?
  sed -nE 's/.*"Output":"sim: (.*)\\n".*/\1/p' "$logs/$step.json"
  return $status
}
