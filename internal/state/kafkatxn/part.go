package kafkatxn

// Part is what a participant knows of one producer: its latest transaction, and whether that is open (X4). The zero value
// stands for an unknown producer. A participant may forget a Part that is not open.
type Part struct {
	Txn  Txn
	Open bool
}

// Apply returns the Part after a step. If the step ends an open transaction, ended is the marker that applies to its writes. It is zero otherwise.
//
// A later transaction aborts an open one. That one has been finished, so only a late Begin can have opened it again.
func (p Part) Apply(t Txn, s Step) (next Part, ended Step) {
	switch {
	case t.Number > p.Txn.Number && p.Open:
		return Part{t, s == Begin}, Abort
	case t.Number > p.Txn.Number:
		return Part{t, s == Begin}, 0
	case t.Number == p.Txn.Number && p.Open && s != Begin:
		return Part{Txn: t}, s
	}
	return p, 0
}

// Accepts reports whether the producer may write with an epoch. timeline is the catalog's current one.
func (p Part) Accepts(epoch int16, timeline uint64) bool {
	return p.Open && p.Txn.Epoch == epoch && p.Txn.Timeline == timeline
}
