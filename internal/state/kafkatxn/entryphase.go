package kafkatxn

// Phase is how far an entry's latest transaction has come. The values are stored.
type Phase uint8

// The phases have Kafka's names. An entry is Empty until the first transaction of its epoch.
const (
	Empty Phase = iota
	Ongoing
	PrepareCommit
	PrepareAbort
	CompleteCommit
	CompleteAbort
)

var phaseNames = [...]string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"}

func (p Phase) String() string { return phaseNames[p] }

// ParsePhase is the inverse of String.
func ParsePhase(name string) (Phase, bool) {
	for p := range Phase(len(phaseNames)) {
		if p.String() == name {
			return p, true
		}
	}
	return 0, false
}

// Marker returns the transaction's outcome, or 0 if it has none.
func (p Phase) Marker() Step {
	switch p {
	case PrepareCommit, CompleteCommit:
		return Commit
	case PrepareAbort, CompleteAbort:
		return Abort
	}
	return 0
}
