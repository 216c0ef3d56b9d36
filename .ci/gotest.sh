# Part of .ci/run: running go test, and reading its results.

# After this time a package counts as hung, and prints its stacks.
test_timeout=40m

# gotest ARGUMENT... runs go test and adds the results to those of the current step. Step lint vets.
gotest() {
  local status=0 skipped=--hide-summary=skipped
  # With everything installed a skip is an exception, so its reason is shown.
  [ -z "${LATERAL_REQUIRE:-}" ] || skipped=--hide-summary=none
  [ -x "$tools/bin/gotestsum" ] || go_tool gotestsum
  "$tools/bin/gotestsum" --format pkgname --format-hide-empty-pkg $skipped --jsonfile "$logs/$step.last" -- -vet=off -count=1 -timeout "$test_timeout" "$@" || status=$?
  cat "$logs/$step.last" >>"$logs/$step.json"
  return $status
}

# with_race ARGUMENT... is gotest under the race detector.
with_race() { CGO_ENABLED=1 gotest -race -exec "'$PWD/.ci/exec-race'" "$@"; }

# real_processes lets the current step start them, and makes a missing tool a failure.
real_processes() { export LATERAL_FULL=1 LATERAL_REQUIRE=1; }

# named PACKAGE TEST... [-FLAG...] runs top-level tests, each of which must pass: one that was
# renamed or is skipped would drop out of the gate unnoticed. $subtests selects among their subtests,
# and $runner may be with_race.
named() {
  local package=$1 name names=()
  shift
  while [[ "${1:-}" == Test* ]]; do names+=("$1"); shift; done
  "${runner:-gotest}" "./$package" -run "^($(IFS='|'; echo "${names[*]}"))\$${subtests:+/$subtests}" "$@" || return
  for name in "${names[@]}"; do
    passed "$package" "$name${subtests:+/$subtests}" || return
  done
}

# passed PACKAGE TEST fails unless the test has passed in the current step.
passed() {
  grep -qxF "pass lateral/$1 $2" <<<"$(results "$step")" || { echo "$2 of $1 did not run"; return 1; }
}

# results STEP... prints "pass|fail|skip PACKAGE TEST" once for each test. It has failed if it
# did in any of the steps, and was skipped if it ran in none.
results() {
  local name
  for name; do [ ! -e "$logs/$name.json" ] || cat "$logs/$name.json"; done |
    sed -nE 's/.*"Action":"(pass|fail|skip)","Package":"([^"]*)","Test":"(.*)","Elapsed".*/\1 \2 \3/p' | sort | awk '!seen[$2, $3]++'
}

# none MESSAGE LIST fails unless the list is empty.
none() { [ -z "$2" ] || { printf '%s:\n%s\n' "$1" "$2"; return 1; }; }
