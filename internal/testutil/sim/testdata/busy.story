# A node restarts while its only peer is so busy that it answers as late as a Java node,
# which says nothing. It waits for that peer, and does not serve from empty memory.
set regions Rep
nodes 2
start 1
start 2
wait 2s
put 1 Rep a 1
	done
stop 2
wait 1s
slow 1 700ms
start 2
wait 1100ms
slow 1 0s
get 2 Rep a
	1
