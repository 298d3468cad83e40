package queue

import (
	"slices"
	"testing"
)

// exampleParts returns the three parts of the sharded example queue.
func exampleParts(t *testing.T) []*State {
	_, first := shardedExample(t, 1)
	parts := []*State{first}
	for _, seed := range first.Seeds {
		part, err := Load(seed, 1, day)
		if err != nil {
			t.Fatal(err)
		}
		parts = append(parts, part)
	}
	return parts
}

func TestPartReadsOnlyItsKeys(t *testing.T) {
	for _, part := range exampleParts(t) {
		if got, want := part.cursor.KeyRanges(), part.keyRanges(); !slices.Equal(got, want) {
			t.Errorf("part %d reads %v, want %v", part.Number, got, want)
		}
	}
}

func TestPartFollowsPauseOfFirstPart(t *testing.T) {
	parts := exampleParts(t)
	for _, paused := range []bool{true, false} {
		parts[0].Paused = paused
		parts[0].Revise()
		if parts[1].ApplySettings(parts[0]); parts[1].Paused != paused {
			t.Errorf("Paused = %v, want %v as in the first part", parts[1].Paused, paused)
		}
	}
}
