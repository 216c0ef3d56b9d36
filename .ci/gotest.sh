# Part of .ci/run: running go test, and reading its results.

# After this time a package counts as hung, and prints its stacks.
test_timeout=40m

# A step may set these: the build tags, any text for the race detector, and in the search the value of $SECONDS at which it ends.
tags=ci race='' deadline=''

# gotest ARGUMENT... runs go test and adds the results to the current step's. Step lint vets.
gotest() {
  local status=0 skipped=--hide-summary=skipped cgo=0 flags=(-tags "$tags" -vet=off -count=1 -timeout "$test_timeout")
  # With everything installed a skip is an exception, so its reason is shown.
  [ -z "${LATERAL_REQUIRE:-}" ] || skipped=--hide-summary=none
  if [ -n "$race" ]; then
    cgo=1
    flags+=(-race -exec "'$PWD/.ci/exec-race'")
  fi
  [ -x "$tools/bin/gotestsum" ] || go_tool gotestsum
  : >"$logs/$step.last"
  CGO_ENABLED=$cgo ${deadline:+until_deadline} "$tools/bin/gotestsum" --format pkgname --format-hide-empty-pkg $skipped \
    --jsonfile "$logs/$step.last" -- "${flags[@]}" "$@" || status=$?
  cat "$logs/$step.last" >>"$logs/$step.json"
  # A run that was cut has neither printed its failures nor returned them.
  if is_cut && grep -qa '"Action":"fail"' "$logs/$step.last"; then
    "$tools/bin/gotestsum" --format none --hide-summary=skipped --raw-command -- cat "$logs/$step.last"
    status=1
  fi
  return $status
}

# real_processes lets the current step start them, and makes a missing tool a failure.
real_processes() { export LATERAL_FULL=1 LATERAL_REQUIRE=1; }

# named PACKAGE TEST... [-FLAG...] runs top-level tests, each of which must pass: one that was
# renamed or is skipped would drop out of the gate unnoticed. $subtests selects among their subtests.
named() {
  local package=$1 name names=()
  shift
  while [[ "${1:-}" == Test* ]]; do names+=("$1"); shift; done
  gotest "./$package" -run "^($(IFS='|'; echo "${names[*]}"))\$${subtests:+/$subtests}" "$@" || return
  ! is_cut || return 0
  for name in "${names[@]}"; do
    passed "$package" "$name${subtests:+/$subtests}" || return
  done
}

# as_tests prints "./DIRECTORY TEST" for each declaration of a test among lines of grep, which begin with their files.
as_tests() { sed -nE 's,^,./,; s,/[^/]*_test\.go[:=]func ((Test|Fuzz|Example)\w*)\(.*, \1,p'; }

# listed LINES ARGUMENT... runs the tests of lines "PACKAGE TEST", and tests of the same names in the other listed packages.
# Packages among the arguments begin first. Name the longest there, so that they do not run alone at the end.
listed() { gotest -run "^($(cut -d' ' -f2 <<<"$1" | sort -u | paste -sd'|'))\$" "${@:2}" $(cut -d' ' -f1 <<<"$1" | sort -u); }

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
