# Reads the output of `pprof -traces -unit=ms`, and prints one row of serial-fraction.sh. The variable name labels it.

# Busy-waiting and scheduling grow with the number of threads. Counting them as parallel work would raise the ceiling.
function waiting() {
	return stack ~ /runtime\.(schedule|findRunnable|wakep|procyield)|eventloop\.(yieldProcessor|\(\*spin\))/ ||
		stack ~ /\(\*loop\)\.linger/ && stack !~ /\(\*loop\)\.resumeDue/
}

# A group commit runs on the store's writer or inline. It includes the callbacks of its writes, and storing a queue's state.
function committing() {
	return stack ~ /storage\.\(\*writer\)\.(run|commitQueued) |session\.\(\*Session\)\.save/ ||
		stage == "write-loop" && stack ~ /\(\*loop\)\.commitAndRespond/ && stack !~ /\(\*loop\)\.(work|release|resumeDue)/
}

# The locks of all ranges and queues count as one, and all the code of a queue counts as holding its lock.
function locked() {
	return stack ~ /leader\.\(\*Leader\)|quorum\.\(\*Range\)|\(\*Driver\)\.processReady|primary\.Release |kv\.\(\*Store\)\.lookUp|coordinator\/queues\./
}

function count() {
	if (waiting()) return
	total += ms
	if (committing()) commit += ms
	else {
		if (locked()) lock += ms
		if (thread != "") loops[stage thread] += ms
	}
	stages[stage] += ms
}

function max(a, b) { return a > b ? a : b }
function share(part) { printf " %12.0f%%", 100 * part / total }

/^-+\+-+$/ { count(); ms = 0; stack = stage = thread = ""; next }
$1 == "stage:" { stage = $2; next }
$1 == "thread:" { thread = $2; next }
$1 ~ /^[0-9.]+ms$/ { ms = $1 + 0 }
{ stack = stack $0 " " }

END {
	if (!total) { print name ": the profile has no samples" > "/dev/stderr"; exit 1 }
	for (l in loops) loop = max(loop, loops[l])
	printf "%-20s %6.1fs", name, total / 1000
	share(commit); share(lock); share(loop); share(stages["peer-reader"]); share(stages["control-plane"]); share(stages["large-write"])
	# Loops wait for their commit, so its share adds to theirs.
	serial = max(commit + max(lock, loop), max(stages["peer-reader"], stages["control-plane"]))
	if (20 * serial >= total) printf " %7.1f\n", total / serial; else printf " %7s\n", ">20"
}
