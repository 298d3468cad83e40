package coordinator

import (
	"errors"
	"time"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
)

// leftoverSweeps is the number of Config.SweepEvery intervals between two searches for leftovers. The default
// interval is a minute.
const leftoverSweeps = int(statestore.LeftoverLifetime / time.Minute)

// removeLeftovers deletes, from the stores that this broker leads, the unused bases and the hosted values that the
// directory does not point to. Moves leave them behind, as do late writes and restores.
//
// A hosted value is deleted only by the second search that finds it, an hour after the first. A backup that has copied the
// directory before a move needs the value that the move left behind. The argument holds the versions that the last
// search found, by store and key, and the result holds those that this one found.
func (c *Coordinator) removeLeftovers(earlier map[sessionID]string) (found map[sessionID]string, err error) {
	found = map[sessionID]string{}
	for number, name := range statestore.StateTopics() {
		if !c.b.KnowsStateStore(name) {
			continue
		}
		store, err := c.partStore(c.ctx, number)
		if err != nil {
			return earlier, err
		}
		if !store.Home(nil).IsZero() {
			continue
		}
		if err := removeUnusedBases(c.ctx, store, nil); err != nil {
			return earlier, err
		}
		err = scanStore(c.ctx, store, statestore.HostedKey(nil), func(v *kv.KeyValue) error {
			key := v.Key[len(statestore.HostedKey(nil)):]
			hosted, err := parseStored(v)
			if err != nil {
				return err
			}
			entry, err := c.readValue(c.ctx, 0, key)
			// A pointer without a state has no other copy to fall back on; see follow.
			if err != nil || entry.Role == statestore.Pointer && entry.Store == number && (len(entry.State) == 0 || hosted.Continues(entry.Placement)) {
				return err
			}
			if id := (sessionID{string(key), number}); earlier[id] != v.Version {
				found[id] = v.Version
			} else if err := store.DeleteVersion(v.Key, v.Version); !errors.Is(err, statestore.ErrDeposed) {
				return err
			}
			return nil
		})
		if err != nil {
			return earlier, err
		}
	}
	return found, nil
}
