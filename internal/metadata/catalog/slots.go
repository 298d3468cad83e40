package catalog

import (
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// MaxSlots is the maximum length of a segment's replica list, including entries that have no store assigned.
const MaxSlots = 15

// On reports whether store is one of the segment's replicas.
func (s *OpenSegment) On(store ident.StoreID) bool {
	return !store.IsZero() && slices.Contains(s.Replicas, store)
}

// CountReplicas returns the number of the segment's replicas that satisfy match.
func (s *OpenSegment) CountReplicas(match func(ident.StoreID) bool) (n int) {
	for _, store := range s.Replicas {
		if !store.IsZero() && match(store) {
			n++
		}
	}
	return n
}

// OnlyOn reports whether store is the segment's only replica. In that case, whatever is durable on the store is
// committed, regardless of the range's leader.
func (s *OpenSegment) OnlyOn(store ident.StoreID) bool {
	return len(s.Replicas) == 1 && s.Replicas[0] == store
}

// slotsFor validates and returns the list of replica stores that was chosen for a new segment. An empty list
// means only the writer's store. To save memory, it reuses the previous segment's slice if the lists are equal.
func slotsFor(writer ident.StoreID, chosen, present []ident.StoreID) ([]ident.StoreID, error) {
	if len(chosen) == 0 {
		chosen = []ident.StoreID{writer}
	}
	if !slices.Contains(chosen, writer) {
		return nil, fmt.Errorf("%w: segment replicas must include the leader's store %v", ErrMalformed, writer)
	}
	if err := checkSlots(chosen); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return sharedSlots(chosen, present), nil
}

// sharedSlots returns a copy of the list of replica stores that was chosen for a segment. If it equals the
// current list, it returns the current slice instead, to save memory.
func sharedSlots(chosen, present []ident.StoreID) []ident.StoreID {
	if slices.Equal(chosen, present) {
		return present
	}
	return slices.Clone(chosen)
}

// checkSlots verifies that a segment's replica list names at least one store and no store twice. Entries
// without a store are allowed.
func checkSlots(slots []ident.StoreID) error {
	if len(slots) > MaxSlots {
		return fmt.Errorf("segment has %d replica slots, maximum is %d", len(slots), MaxSlots)
	}
	stores := 0
	for i, store := range slots {
		if store.IsZero() {
			continue
		}
		if slices.Contains(slots[:i], store) {
			return fmt.Errorf("segment lists store %v twice", store)
		}
		stores++
	}
	if stores == 0 {
		return fmt.Errorf("segment has no replicas, only %d vacant slots", len(slots))
	}
	return nil
}
