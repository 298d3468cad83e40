package coordinator_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// restartDamaged restarts the broker, and changes the stored value of its only group or queue.
func (d *session) restartDamaged(fs vfs.FS, kind byte, damage func([]byte) []byte) *session {
	d.t.Helper()
	d.close()
	d = open(d.t, fs)
	store, err := d.StateStore(d.t.Context(), statestore.Readers)
	if err != nil {
		d.t.Fatal(err)
	}
	page, err := store.Scan(d.t.Context(), []byte{kind}, nil, 10)
	if err != nil || len(page.Items) != 1 {
		d.t.Fatalf("%d states, %v", len(page.Items), err)
	}
	if err := store.Write(kv.Change{Key: page.Items[0].Key, Value: damage(page.Items[0].Value)}); err != nil {
		d.t.Fatal(err)
	}
	return d
}

func TestCorruptStateCanBeDeleted(t *testing.T) {
	truncate := func(b []byte) []byte { return b[:20] }
	t.Run("queue", func(t *testing.T) {
		for hint, damage := range map[string]func([]byte) []byte{"quire queue delete t q": truncate, "": func([]byte) []byte { return []byte{0x80} }} {
			synctest.Test(t, func(t *testing.T) {
				fs := vfs.NewMem()
				d := open(t, fs)
				d.create("t")
				d.produce("t", "a1")
				d.claim(1, time.Minute)
				d = d.restartDamaged(fs, statestore.QueueKind, damage)
				_, err := d.Handle(t.Context(), wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "q", Max: 1})
				if status.CodeOf(err) != status.DataCorrupt || !strings.Contains(err.Error(), hint) {
					t.Errorf("claim: %v, want data_corrupt and %q", err, hint)
				}
				ask[*quirev1.DeleteReaderResponse](d, wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: "t", Queue: "q"})
				d.want(d.claim(1, time.Minute), "a1/1")
			})
		}
	})
	t.Run("group", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			fs := vfs.NewMem()
			d := open(t, fs)
			d.create("t")
			d.joins(1)
			d = d.restartDamaged(fs, statestore.GroupKind, truncate)
			if _, err := d.say(&quirev1.SyncGroupRequest{Member: 2, Join: true}); status.CodeOf(err) != status.DataCorrupt ||
				!strings.Contains(err.Error(), "quire group delete t g") {
				t.Errorf("join: %v, want data_corrupt and the command that deletes the group", err)
			}
			ask[*quirev1.DeleteReaderResponse](d, wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: "t", Group: "g"})
			d.joins(2)
		})
	})
}

func TestGroupWithCorruptMembersKeepsItsPosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := open(t, fs)
		d.create("t")
		d.produce("t", "a1", "a2")
		d.joins(1)
		d = d.restartDamaged(fs, statestore.GroupKind, func(b []byte) []byte { return b[:len(b)-2] })
		d.wantGroup(0, 2)
	})
}
