# Part of .ci/run: the check that every test runs at some level. It compares the source with the results, so it
# notices a test that a build tag, a pattern of names or a skip keeps out of all steps.

# tests_in_source prints "DIRECTORY TEST" for each test and fuzz target, whatever its build tags.
tests_in_source() {
  git grep --untracked -oE '^func (Test|Fuzz)\w*\(\w+ \*testing\.[TF]\)' -- '*_test.go' |
    sed -E 's|/?[^/]*:func (\w+).*| \1|; s|^ |. |' | sort -u
}

# tests_passed STEP... prints the same for the tests that have passed. A test with nothing but skipped subtests has not.
tests_passed() {
  results "$@" | awk '
    {
      sub(/^lateral\/?/, "", $2)
      sub(/^readcache$/, "examples/&", $2) # a module with a name of its own
      depth = split($3, names, "/")
      test = ($2 == "" ? "." : $2) " " names[1]
    }
    depth == 1 && $1 == "pass" { passed[test] = 1 }
    depth == 2 { subtests[test] += ($1 == "pass") }
    END { for (test in passed) if (!(test in subtests) || subtests[test]) print test }' | sort
}

# tests_elsewhere PATTERN prints the same for the lines of elsewhere.txt with a place that matches.
tests_elsewhere() { awk -v place="^($1)\$" '!/^#/ && $3 ~ place { print $1, $2 }' .ci/elsewhere.txt | sort; }

step_census() {
  local status=0 all ran listed
  all=$(tests_in_source)
  ran=$(tests_passed "${gate[@]}" "${full[@]}")
  listed=$(tests_elsewhere 'search|request|optional|child')
  none "these tests have passed in no step, and .ci/elsewhere.txt does not say why" "$(grep -vxFf <(echo "$ran"; echo "$listed") <<<"$all")" || status=1
  none ".ci/elsewhere.txt lists tests that do not exist" "$(grep -vxFf <(echo "$all") <<<"$listed")" || status=1
  none ".ci/elsewhere.txt lists tests that have passed" "$(tests_elsewhere 'search|request|child' | grep -xFf <(echo "$ran"))" || status=1
  echo "$(grep -cxFf <(echo "$ran") <<<"$all") of $(wc -l <<<"$all") tests have passed. These are left out:"
  awk 'NR == FNR { ran[$0]; next } NF && !/^#/ && !($1 " " $2 in ran)' <(echo "$ran") .ci/elsewhere.txt
  return $status
}
