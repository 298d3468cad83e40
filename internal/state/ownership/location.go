package ownership

import "github.com/quirelog/quire/internal/base/ident"

// Stored is a decoded value of a state store, with its version. The version is empty if the key is absent.
type Stored struct {
	Value
	Version string
	// Written is when the value was stored.
	Written ident.Timestamp
}

// Found reports whether the key exists.
func (v *Stored) Found() bool { return v.Version != "" }

// Location holds the stored values of one group or queue: its directory entry and, if the state is in another state
// store, its value there.
//
// A group or queue moves to another state store in up to three conditional writes (Q9):
//
//  1. Its owner's last write stores the final state, with the leases, and names the destination. This write
//     commits the move, and fences all earlier owners like any other write.
//  2. The directory entry is replaced by a pointer to the destination that holds the final state. For a state that
//     was resident in the directory, step 1 has done that already.
//  3. The destination's leader takes the state over from the pointer, and then removes it from there.
//
// Whichever broker loads the state next performs the missing steps, so a crash at any point loses nothing.
type Location struct {
	// Entry is the value in the directory. If Entry is a pointer, Hosted is the value in the store that it points to.
	// Hosted may be absent, or left over from an earlier move.
	Entry, Hosted Stored
}

// Arrived reports whether the store that the directory points to has its own copy of the state.
func (l *Location) Arrived() bool { return l.Hosted.Continues(l.Entry.Placement) }

// Current returns the value that has the latest state.
func (l *Location) Current() *Stored {
	if l.Arrived() {
		return &l.Hosted
	}
	return &l.Entry
}

// State returns the latest stored state, or nil if the group or queue does not exist or is being deleted.
func (l *Location) State() []byte {
	if state := l.Current().State; len(state) > 0 {
		return state
	}
	return nil
}

// Deleting reports whether the directory still points to a state that has been deleted.
func (l *Location) Deleting() bool { return l.Entry.Role == Pointer && l.State() == nil }

// NextEntry returns the value that must replace the directory entry if a move has stopped after its first step. The state
// must not be taken over before that.
func (l *Location) NextEntry() (next Value, moving bool) {
	if !l.Arrived() || l.Hosted.Role != Leaving {
		return next, false
	}
	next = l.Hosted.Value
	if next.Role = Pointer; next.Store == 0 {
		next.Role = Resident
	}
	return next, true
}
