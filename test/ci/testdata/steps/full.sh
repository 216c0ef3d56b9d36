full_first=(long) full_second=() full_third=() full_foreground=() full_background=()

# Git ignores the switches, so they change the step without changing the commit.
step_long() {
  [ ! -e .ci/fail.switch ]
  [ ! -e .ci/edit.switch ] || touch edited
  [ ! -e .ci/skip.switch ] || result skip TestLong/only_case
  result pass TestLong
}
