use_toolchain() { :; }
step_install() { echo "all tools: $all_tools"; }
step_build() { :; }

# result ACTION TEST adds a result of package p to the current step, in the form of go test.
result() { printf '{"Action":"%s","Package":"lateral/p","Test":"%s","Elapsed":0}\n' "$1" "$2" >>"$logs/$step.json"; }
