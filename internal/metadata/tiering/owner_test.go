package tiering

import (
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestErasureSkipsOnlyGracePeriod(t *testing.T) {
	self, other, heartbeat := ident.Incarnation{1}, ident.Incarnation{2}, ident.Incarnation{3}
	erased, waiting, inherited := catalog.ObjectID{Owner: self, Segment: 1}, catalog.ObjectID{Owner: self, Segment: 2}, catalog.ObjectID{Owner: other}
	retired := []catalog.RetiredObject{{ObjectID: erased, Since: 1}, {ObjectID: waiting, Since: 1}, {ObjectID: inherited, Since: 1}}
	e := Env{Bucket: catalog.Bucket{Owner: self, Heartbeats: []ident.Incarnation{heartbeat}}, Now: 2, ClockOK: true}
	seen := Evidence{
		Heartbeat: heartbeat.String(), Heirs: map[ident.Incarnation][]string{self: nil},
		Erased: map[catalog.ObjectID]bool{erased: true, inherited: true}, Erasing: true,
	}
	if s := e.Sweep(retired, time.Hour, seen); !slices.Equal(s.Delete, []catalog.ObjectID{erased}) || len(s.Forget) > 0 {
		t.Errorf("the sweep is %+v, want only the deletion of the erased object", s)
	}
	e.Bucket.Contested = true
	if s := e.Sweep(retired, time.Hour, seen); len(s.Delete) > 0 {
		t.Errorf("a contested cluster deletes %v", s.Delete)
	}
}
