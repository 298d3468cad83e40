package coordinator

import (
	"errors"
	"time"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
)

// leftoverSweeps is the number of Config.SweepEvery intervals between two runs of removeLeftovers. With the default
// interval of a minute, the runs are statestore.LeftoverLifetime apart.
const leftoverSweeps = int(statestore.LeftoverLifetime / time.Minute)

// removeLeftovers deletes garbage from the state stores that this broker leads: bases that no delta refers to, and
// hosted states that the directory does not point to. Moves, delayed writes and restores leave these behind.
//
// A hosted value is deleted only if two consecutive runs, an hour apart, find it unchanged, because a backup that
// copied the directory before a move still needs the value in the old store. The result holds the versions that this
// run found, by store and key. The caller passes it to the next run as earlier.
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
			// If the pointer holds no state, the hosted value is the only copy and must be kept; see follow.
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
