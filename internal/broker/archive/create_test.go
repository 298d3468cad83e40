package archive

import (
	"context"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/cut"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// slowSource is a cluster with empty topics. Each read advances its clock.
type slowSource struct {
	Source
	state   *catalog.State
	now     time.Time
	perRead time.Duration
}

func (s *slowSource) Catalog(_ context.Context, topic string) (*catalog.State, []byte, error) {
	var topics []*catalog.Topic
	for t := range s.state.After(catalog.Name{}) {
		if topic == "" || t.Name.Short() == topic {
			topics = append(topics, t)
		}
	}
	return s.state.Excerpt(topics), nil, nil
}

func (s *slowSource) Records(context.Context, Span) (logreader.RawChunk, error) {
	s.now = s.now.Add(s.perRead)
	return logreader.RawChunk{}, nil
}

func TestBackupFailsIfMovedStatesMayHaveBeenDeleted(t *testing.T) {
	for _, tc := range []struct {
		stores  int
		perRead time.Duration
		fails   bool
	}{{1, 2 * time.Hour, false}, {2, 29 * time.Minute, false}, {2, 31 * time.Minute, true}} {
		from := &slowSource{state: catalog.New(), perRead: tc.perRead}
		for i, name := range statestore.StateTopics()[:tc.stores] {
			if _, err := from.state.Apply(catalog.CreateTopic{
				ID: ident.TopicID{byte(i + 1)}, Name: catalog.Name{Tenant: catalog.DefaultTenant, Namespace: catalog.DefaultNamespace, Topic: name},
				Type: catalog.Log, Settings: catalog.DefaultSettings(), Created: 1, Owner: catalog.Owner{Store: ident.StoreID{1}, Process: ident.Incarnation{1}},
			}); err != nil {
				t.Fatal(err)
			}
		}
		job := &backupJob{from: from, cfg: Config{Clock: func() time.Time { return from.now }}, ends: map[ident.SegmentID]catalog.Seal{}}
		if err := job.secondPass(t.Context()); tc.fails && status.CodeOf(err) != status.Overloaded || !tc.fails && err != nil {
			t.Errorf("%d stores that take %v each: %v, want failure = %v", tc.stores, tc.perRead, err, tc.fails)
		}
	}
}

func (*slowSource) Cut(context.Context) (*cut.Cut, error) { return nil, nil }
