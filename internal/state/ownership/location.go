package ownership

// Stored is a decoded value of a state store, with its version. The version is empty if the key is absent.
type Stored struct {
	Value
	Version string
}

// Found reports whether the key exists.
func (v *Stored) Found() bool { return v.Version != "" }

// Location holds the stored values of one group or queue: its directory entry and, if the state is in another state
// store, its value there.
type Location struct {
	// Entry is the value in the directory. If Entry is a pointer, Hosted is the value in the store that it points to.
	// Hosted may be absent, or left over from an earlier move.
	Entry, Hosted Stored
}

// Arrived reports whether the store that the directory points to has its own copy of the state.
func (l *Location) Arrived() bool { return l.Hosted.Continues(l.Entry.Placement) }

// State returns the latest stored state, or nil if the group or queue does not exist or is being deleted.
func (l *Location) State() []byte {
	state := l.Entry.State
	if l.Arrived() {
		state = l.Hosted.State
	}
	if len(state) == 0 {
		return nil
	}
	return state
}
