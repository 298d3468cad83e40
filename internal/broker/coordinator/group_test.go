package coordinator_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// say sends a member's sync request to group g of topic t.
func (d *session) say(m *quirev1.SyncGroupRequest) (*quirev1.SyncGroupResponse, error) {
	m.Topic, m.Group = "t", "g"
	answer, err := d.Handle(d.t.Context(), wire.TypeSyncGroupRequest, m)
	if err != nil {
		return nil, err
	}
	return answer.(*quirev1.SyncGroupResponse), nil
}

func (d *session) joins(member uint64) *quirev1.SyncGroupResponse {
	d.t.Helper()
	res, err := d.say(&quirev1.SyncGroupRequest{Member: member, Join: true})
	if err != nil {
		d.t.Fatal(err)
	}
	return res
}

// commit commits a member's offset in a topic with one range.
func (d *session) commit(at cursors.Cursor, member, turn uint64, offset ident.Offset) error {
	at.Entries[0].Place.Offset = offset
	_, err := d.say(&quirev1.SyncGroupRequest{Member: member, Turn: turn, HeardTurn: turn, Cursor: at.Encode()})
	return err
}

func TestCommitSurvivesPowerFailure(t *testing.T) {
	fs := vfs.NewCrashableMem()
	d := open(t, fs)
	d.create("t")
	d.produce("t", "a1", "a2", "a3")
	first := d.joins(1)
	at, err := cursors.Decode(first.Cursor)
	if err != nil {
		t.Fatal(err)
	}
	for offset := range ident.Offset(3) {
		if err := d.commit(at, 1, first.Turn, offset+1); err != nil {
			t.Fatal(err)
		}
		again, err := d.after(fs).say(&quirev1.SyncGroupRequest{Member: 1, Turn: first.Turn})
		if err != nil {
			t.Fatal(err)
		}
		if now, err := cursors.Decode(again.Cursor); err != nil || now.Entries[0].Place.Offset != offset+1 {
			t.Errorf("next member starts at %+v, %v, want the committed offset", now, err)
		}
	}
}

// Members share a range, so a topic is never split for a group. Splits that older versions made for groups are
// merged again, but splits made by a user are kept.
func TestLegacyGroupSplitsAreMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		d.create("t")
		for range 3 {
			if err := d.Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
				t.Fatal(err)
			}
		}
		for i := range uint64(6) {
			d.joins(i + 1)
		}
		d.shared(6)
		id, err := d.TopicID("t")
		if err != nil {
			t.Fatal(err)
		}
		states, err := d.StateStore(t.Context(), "_quire.readers")
		if err != nil {
			t.Fatal(err)
		}
		owed := kv.Change{Key: append([]byte("s"), id[:]...), Value: append([]byte{2}, "t"...)}
		if err := states.Write(owed); err != nil {
			t.Fatal(err)
		}
		eventually(t, "no splits for groups", func() bool {
			left, err := states.Scan(t.Context(), []byte("s"), nil, 1)
			return err == nil && len(left.Items) == 0
		})
		if n, err := d.Ranges("t"); err != nil || n != 2 {
			t.Errorf("got %d ranges, want 2 after merging those split for groups: %v", n, err)
		}
	})
}

// shared waits until the given number of members each own part of the topic.
func (d *session) shared(members int) {
	d.t.Helper()
	turns := make([]uint64, members)
	eventually(d.t, "a share for each member", func() bool {
		reading := 0
		for i := range turns {
			res, err := d.say(&quirev1.SyncGroupRequest{Member: uint64(i + 1), Turn: turns[i]})
			if err != nil {
				d.t.Fatal(err)
			}
			if at, err := cursors.Decode(res.Cursor); err == nil && len(at.KeyRanges()) > 0 {
				reading++
			}
			turns[i] = res.Turn
		}
		return reading == members
	})
}

// A member cannot commit after it has been removed, or for keys that another member owns. A commit that moves
// backward is a late duplicate and has no effect.
func TestMemberCommitsOnlyOwnedKeys(t *testing.T) {
	d := open(t, vfs.NewMem())
	d.create("t")
	d.produce("t", "a1", "a2", "a3")
	first := d.joins(1)
	at, err := cursors.Decode(first.Cursor)
	if err != nil {
		t.Fatal(err)
	}
	commit := func(member, turn uint64, offset ident.Offset) error { return d.commit(at, member, turn, offset) }
	if err := commit(1, first.Turn, 2); err != nil {
		t.Fatal(err)
	}
	for name, err := range map[string]error{
		"a stranger":                commit(99, 1, 3),
		"a member of no key ranges": func() error { d.joins(2); return commit(2, 0, 3) }(),
	} {
		if status.CodeOf(err) != status.MemberFenced {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := commit(1, first.Turn, 1); err != nil {
		t.Errorf("late commit: %v", err)
	}
	if _, err := d.say(&quirev1.SyncGroupRequest{Member: 1, Turn: first.Turn, Leave: true}); err != nil {
		t.Errorf("member is gone after its late commit: %v", err)
	}
	again := d.joins(3)
	if now, err := cursors.Decode(again.Cursor); err != nil || now.Entries[0].Place.Offset != 2 {
		t.Errorf("next member starts at %+v, %v, want offset 2", now, err)
	}
}

// Member 1 commits everything, and member 2 nothing.
func TestLaggingMemberLosesKeys(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.produce("t", "a")
		turns := map[uint64]uint64{1: c.joins(1).Turn, 2: c.joins(2).Turn}
		share := func(member uint64) (at cursors.Cursor) {
			for range 2 { // the second request acknowledges the generation that the first announces
				var res *quirev1.SyncGroupResponse
				res, at = c.assignment(&quirev1.SyncGroupRequest{Member: member, Turn: turns[member]})
				turns[member] = res.Turn
			}
			return at
		}
		half, otherHalf := share(1), share(2)
		if err := c.commit(half, 1, turns[1], 1); err != nil {
			t.Fatal(err)
		}
		virtual.Sleep(8 * time.Second)
		if now := share(2); slices.Equal(now.KeyRanges(), otherHalf.KeyRanges()) {
			t.Errorf("the lagging member still has %v", now.KeyRanges())
		}
	})
}
