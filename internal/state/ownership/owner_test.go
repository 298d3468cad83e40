package ownership

import (
	"reflect"
	"testing"

	"github.com/quirelog/quire/status"
)

// serving returns an owner that has taken over a new state with version "1" in epoch 7.
func serving(t *testing.T) *Owner[string] {
	o := &Owner[string]{}
	if err := o.Load(&Location{}, 0, 7); err != nil {
		t.Fatal(err)
	}
	o.TakeOver(100, nil)
	_, _ = o.Save("takeover")
	w, _ := o.BeginWrite()
	o.EndWrite(&w, Result{Version: "1", Epoch: 7})
	o.Serve()
	return o
}

func TestWriteResultDecidesCompletions(t *testing.T) {
	unknown, full, deleted := status.New(status.Unknown, "unknown"), status.New(status.DiskFull, "full"), status.New(status.Unavailable, "deleted")
	type completion = Completion[string]
	first, later := []string{"a", "b"}, []string{"c"}
	for name, c := range map[string]struct {
		last     bool
		closedBy error
		result   Result
		want     completion
		reason   error
	}{
		"success":    {want: completion{Durable: true, Waiters: first, More: true}},
		"last write": {last: true, want: completion{Durable: true, Closed: true, Waiters: first, Abandoned: later}, reason: ErrNotOwner},
		"full disk":  {result: Result{Err: full}, want: completion{Closed: true, Waiters: first, Err: full, Abandoned: later}, reason: full},
		"deposed": {
			result: Result{Err: full, Deposed: true},
			want:   completion{Closed: true, Waiters: first, Err: ErrNotOwner, Abandoned: later}, reason: ErrNotOwner,
		},
		"deposed after an ambiguous attempt": {
			result: Result{Err: unknown, Deposed: true},
			want:   completion{Closed: true, Waiters: first, Err: unknown, Abandoned: later}, reason: ErrNotOwner,
		},
		"closed during the write": {
			closedBy: deleted, want: completion{Durable: true, Waiters: first, Err: deleted, Abandoned: later}, reason: deleted,
		},
	} {
		o := serving(t)
		if c.last {
			o.Release()
		}
		startA, _ := o.Save("a")
		startB, _ := o.Save("b")
		w, _ := o.BeginWrite()
		startC, _ := o.Save("c")
		if !startA || startB || startC || w.IfVersion != "1" {
			t.Errorf("%s: saves start writes: %v, %v, %v; the write replaces version %q", name, startA, startB, startC, w.IfVersion)
		}
		if c.closedBy != nil {
			o.Close(c.closedBy)
		}
		if got := o.EndWrite(&w, c.result); !reflect.DeepEqual(got, c.want) || o.Err() != c.reason {
			t.Errorf("%s: got %+v and reason %v, want %+v and %v", name, got, o.Err(), c.want, c.reason)
		}
	}
}

func TestHandoverWaitsForAdmittedRequests(t *testing.T) {
	o := serving(t)
	first, second := o.BeginRequest(), o.BeginRequest()
	if !first || !second || !o.HandOver() {
		t.Fatal("a serving owner rejects a request or a handover")
	}
	if o.BeginRequest() || o.HandOver() {
		t.Error("a handover admits a request or a second handover")
	}
	if o.EndRequest() || !o.EndRequest() {
		t.Error("the owner must be drained by the last request, and not before")
	}
	if o.CancelHandOver(); !o.BeginRequest() || o.EndRequest() {
		t.Error("a canceled handover still drains")
	}
}

func TestNothingIsWrittenOrServedWhileLoading(t *testing.T) {
	var o Owner[string]
	if start, _ := o.Save("early"); start || o.BeginRequest() || o.HandOver() {
		t.Error("a loading owner starts a write, a request or a handover")
	}
	if closed, abandoned := o.Close(ErrNotOwner); !closed || len(abandoned) != 1 {
		t.Errorf("Close returns %v and the waiters %q", closed, abandoned)
	}
}

// Otherwise the session would start work that assumes that its own state is stored.
func TestWriteOfInheritedStateMakesNothingDurable(t *testing.T) {
	o := &Owner[string]{}
	if err := o.Load(&Location{}, 0, 7); err != nil {
		t.Fatal(err)
	}
	o.TakeOver(100, []byte("handed over"))
	_, _ = o.Save("takeover")
	w, _ := o.BeginWrite()
	if c := o.EndWrite(&w, Result{Version: "1", Epoch: 7}); c.Durable || c.Err != nil {
		t.Errorf("completion = %+v", c)
	}
}
