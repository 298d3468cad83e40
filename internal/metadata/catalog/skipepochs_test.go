package catalog

import (
	"errors"
	"testing"
)

func TestGrantAfterSkipEpochsUsesUnreachedEpoch(t *testing.T) {
	s := example(t)
	before := topic(s, 1).Ranges[0]
	encoded, err := MarshalCommand(SkipEpochs{Topic: identity(1), Token: identity(0xe1)})
	equal(t, err, nil)
	skip, err := UnmarshalCommand(encoded)
	equal(t, err, nil)
	equal(t, minCommandVersion(skip), 9)
	apply(t, s, skip)
	equal(t, apply(t, s, skip).Repeated, true)
	equal(t, errors.Is(refuse(t, s, SkipEpochs{Topic: identity(1)}), ErrMalformed), true)
	equal(t, s.minVersion(), 9)

	s = reloaded(t, s)
	grant := func(r *Range) Grant {
		return Grant{
			Topic: identity(1), Range: r.ID, Epoch: r.Epoch, Version: r.Version, Open: r.Open.ID, Seal: EmptySeal(*r.Open), Owner: process3,
		}
	}
	equal(t, errors.Is(refuse(t, s, grant(before)), ErrConflict), true)
	equal(t, apply(t, s, grant(topic(s, 1).Ranges[0])).Opened.Epoch, before.Epoch+skippedEpochs+1)
	equal(t, s.minVersion() < 9, true)
}
