// Package stage labels the parts of a broker that only one thread can run, so that a CPU profile shows their share. If the
// largest takes a fraction s of the CPU time, at most 1/s cores help; see docs/internals/scaling.md.
//
// A goroutine inherits the label of the one that starts it, so a share is an upper bound.
package stage

import (
	"context"
	"runtime/pprof"
	"strconv"
)

// Stage is a value of the profile label "stage".
type Stage string

// The stages.
const (
	// Writer is the store's writer goroutine. A group commit that runs inline has the label of its caller.
	Writer Stage = "writer"
	// LargeWrite writes and syncs large batches of one segment.
	LargeWrite Stage = "large-write"
	// WriteLoop is an event loop that runs group commits, and ReadLoop one whose connections only read.
	WriteLoop Stage = "write-loop"
	ReadLoop  Stage = "read-loop"
	// PeerReader reads, decrypts and dispatches the frames of one connection from another node.
	PeerReader Stage = "peer-reader"
	// ControlPlane runs all Raft groups of a node.
	ControlPlane Stage = "control-plane"
)

// Enter labels the calling goroutine. It allocates, so call it once, when the goroutine starts.
func (s Stage) Enter() {
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("stage", string(s))))
}

// EnterThread is like Enter for a stage with several threads, and also sets the label "thread" to the given number.
func (s Stage) EnterThread(number int) {
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("stage", string(s), "thread", strconv.Itoa(number))))
}
