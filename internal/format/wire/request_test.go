package wire

import (
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func TestRowsPairEachRequestWithItsResponse(t *testing.T) {
	for r := range Requests() {
		if RequestOf(New(r.Type)) != r {
			t.Errorf("the message of type %d has another row", r.Type)
		}
		want := strings.TrimSuffix(r.Type.String(), "Request") + "Response"
		if r.Response != 0 && r.Response != TypeDelivery && r.Response.String() != want {
			t.Errorf("%v has the response %v, want %s", r.Type, r.Response, want)
		}
		if r.Payload && r.Class != Direct {
			t.Errorf("%v has a payload, but no handler of its own to release the payload's memory", r.Type)
		}
	}
	if Lookup(TypeHelloRequest) != nil || Lookup(TypeDelivery) != nil || TraitsOf(&quirev1.Error{}) != (Traits{}) {
		t.Error("a frame that is not a request has a row")
	}
}

func TestTraitsDependOnMessage(t *testing.T) {
	headers := &quirev1.Filter{Headers: make([]*quirev1.Header, 1)}
	for _, c := range []struct {
		m      Message
		change func(*Traits)
	}{
		{&quirev1.FetchRequest{}, func(*Traits) {}},
		{&quirev1.FetchRequest{WaitMs: 1000, Filter: headers}, func(t *Traits) { t.LongPoll, t.Wait, t.Feature = true, time.Second, feature.Browsing }},
		{&quirev1.WriteKeyRequest{KeepTtl: true}, func(t *Traits) { t.Feature = feature.KeepTTL }},
		{&quirev1.AlterQueueRequest{ClearMissed: true}, func(t *Traits) { t.Feature, t.Creates = feature.ClearMissed, false }},
		{&quirev1.ClaimRequest{Existing: true}, func(t *Traits) { t.Creates = false }},
		{&quirev1.ResetQueueRequest{Purge: true}, func(t *Traits) { t.Creates = false }},
		{&quirev1.SyncGroupRequest{Join: true, Cursor: "c"}, func(t *Traits) { t.Creates, t.SavesPosition = true, true }},
		{&quirev1.CommitRequest{Queue: "q"}, func(t *Traits) { t.Shards = AnyShard }},
		{&quirev1.PlanRequest{Plan: quirev1.PlanRequest_PLAN_SPLIT_VNODE}, func(t *Traits) { t.Retry = RetryNever }},
		{&quirev1.AccessFileRequest{Apply: true}, func(t *Traits) { t.Retry = RetryNever }},
		{&quirev1.AccessRequest{Tenant: "t"}, func(t *Traits) { t.Feature = feature.Tenants }},
		{&quirev1.AccessRequest{Tenant: "t", TenantAdmin: true, IfAbsent: true}, func(t *Traits) { t.Feature = feature.CreateIdentity }},
		{&quirev1.BackupCatalogRequest{Completed: true}, func(t *Traits) { t.Feature = feature.LastBackup }},
	} {
		want := RequestOf(c.m).Traits
		if c.change(&want); TraitsOf(c.m) != want {
			t.Errorf("%T{%v} has %+v, want %+v", c.m, c.m, TraitsOf(c.m), want)
		}
	}
}

func TestTraitsOfDoesNotAllocate(t *testing.T) {
	var m Message = &quirev1.WriteKeyRequest{}
	if n := testing.AllocsPerRun(10, func() { TraitsOf(m) }); n != 0 {
		t.Errorf("got %v allocations", n)
	}
}
