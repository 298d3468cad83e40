package native

import (
	"testing"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func TestFetchOfReleasedGroupMemberIsRecognized(t *testing.T) {
	fetch := func(topic string, records uint32) *quirev1.FetchRequest {
		return &quirev1.FetchRequest{Topic: topic, Start: &quirev1.Start{At: &quirev1.Start_Cursor{Cursor: "c"}}, MaxRecords: records, MaxBytes: 1 << 20}
	}
	var o olderMembers
	o.noteHeartbeat("t")
	if !o.isForGroup(fetch("t", 100)) {
		t.Error("a member's fetch is taken for a stream reader's")
	}
	if o.isForGroup(fetch("t", 0)) || o.isForGroup(fetch("other", 100)) {
		t.Error("a stream reader's fetch is taken for a member's")
	}
	o.isForGroup(&quirev1.FetchRequest{ForGroup: true})
	if o.noteHeartbeat("t"); o.isForGroup(fetch("t", 100)) {
		t.Error("an unmarked fetch of a client that marks its members' fetches is taken for a member's")
	}
}
