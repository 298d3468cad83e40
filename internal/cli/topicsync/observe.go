// Package topicsync performs the requests of `quire export` and `quire apply`: it reads the topics and queues of a
// cluster, and makes the changes that package topicfile has planned.
package topicsync

import (
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/cli/topicfile"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/status"
)

const (
	// concurrency limits the requests in flight.
	concurrency = 16
	// permissionsPerRequest is the number of topics for which one request can check permissions.
	permissionsPerRequest = 100
)

// Syncer reads and changes the topics of one cluster.
type Syncer struct {
	Client *client.Client
	// Timeout limits each request. The whole operation may take longer.
	Timeout time.Duration
}

// Export returns all topics that the user can see, and the names of those whose queues the user cannot see.
func (s Syncer) Export(ctx context.Context) (topics []topicfile.Topic, hidden []string, err error) {
	existing, err := s.topics(ctx)
	if err != nil {
		return nil, nil, err
	}
	names := slices.SortedFunc(maps.Keys(existing), catalog.Name.Compare)
	if err := s.readQueues(ctx, existing, names); err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		t := existing[name]
		if topics = append(topics, t.Topic); t.QueuesHidden {
			hidden = append(hidden, t.Name)
		}
	}
	return topics, hidden, nil
}

// Plan reads the state of the cluster and compares it with the topics of a file. It changes nothing.
func (s Syncer) Plan(ctx context.Context, file []topicfile.Topic) (topicfile.Plan, error) {
	cluster, err := s.cluster(ctx)
	if err != nil {
		return topicfile.Plan{}, err
	}
	if cluster.Topics, err = s.topics(ctx); err != nil {
		return topicfile.Plan{}, err
	}
	var all, withQueues []catalog.Name
	for i := range file {
		name := cluster.Resolve(file[i].Name)
		if all = append(all, name); cluster.Topics[name] != nil && len(file[i].Queues) > 0 {
			withQueues = append(withQueues, name)
		}
	}
	if cluster.Unmanaged, err = s.lacking(ctx, "manage", all); err != nil {
		return topicfile.Plan{}, err
	}
	if err := s.readQueues(ctx, cluster.Topics, withQueues); err != nil {
		return topicfile.Plan{}, err
	}
	return topicfile.NewPlan(file, cluster)
}

// cluster returns everything about the cluster except its topics.
func (s Syncer) cluster(ctx context.Context) (*topicfile.Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	login, err := s.Client.Admin().Whoami(ctx)
	if err != nil {
		return nil, err
	}
	c := &topicfile.Cluster{Tenant: login.Tenant, Level: feature.Level(login.FeatureLevel), Tenants: map[string]bool{}}
	monitors := !login.Lacks("monitor", "")
	for t, err := range s.Client.Admin().Tenants(ctx) {
		if status.CodeOf(err) == status.NotSupported { // an embedded broker has no tenants
			break
		} else if err != nil {
			return nil, err
		}
		// No quota applies to an identity with a built-in role, or on a broker without authentication.
		if c.Tenants[t.Name] = true; t.Name == login.Tenant && !monitors && login.Lacks("backup", "") {
			c.Quota, c.QuotaUsed = t.Quota[client.QuotaTopics], t.Topics
		}
	}
	if !monitors {
		return c, nil
	}
	state, err := s.Client.Admin().ClusterStatus(ctx)
	c.Nodes = &topicfile.Nodes{HasBucket: state.Bucket != nil}
	for _, n := range state.Nodes {
		c.Nodes.Attributes = append(c.Nodes.Attributes, n.Attributes)
	}
	return c, err
}

// topics returns the topics that the user can see, without their queues.
func (s Syncer) topics(ctx context.Context) (map[catalog.Name]*topicfile.Existing, error) {
	ctx, progress, stop := s.whileProgressing(ctx)
	defer stop()
	topics := map[catalog.Name]*topicfile.Existing{}
	for t, err := range s.Client.Admin().Topics(ctx) {
		if err != nil {
			return nil, causeOf(ctx, err)
		}
		progress()
		name, err := catalog.ParseName(t.Name)
		if err != nil {
			return nil, err
		}
		topic, err := topicOf(t)
		if err != nil {
			return nil, err
		}
		topics[name] = &topicfile.Existing{Topic: topic}
	}
	return topics, nil
}

// topicOf converts a topic. It ignores the settings of a newer broker, which a plan therefore leaves unchanged.
func topicOf(t client.Topic) (topic topicfile.Topic, err error) {
	known := catalog.DefaultSettings().Values()
	maps.DeleteFunc(t.Settings, func(name, value string) bool { return known[name] == "" || known[name] == value })
	topic.Name = t.Name
	if topic.Type, err = catalog.ParseTopicType(t.Type); err == nil {
		topic.Settings, err = catalog.ParseSettings(t.Settings)
	}
	return topic, err
}

// lacking returns those of the topics on which the user lacks a permission.
func (s Syncer) lacking(ctx context.Context, permission string, topics []catalog.Name) (map[catalog.Name]bool, error) {
	lacking := map[catalog.Name]bool{}
	for some := range slices.Chunk(topics, permissionsPerRequest) {
		names := make([]string, len(some))
		for i, name := range some {
			names[i] = name.String()
		}
		limited, cancel := context.WithTimeout(ctx, s.Timeout)
		login, err := s.Client.Admin().Whoami(limited, names...)
		if cancel(); err != nil {
			return nil, err
		}
		if !login.Lacks("administer", "") {
			break
		}
		for i, name := range some {
			lacking[name] = login.Lacks(permission, names[i])
		}
	}
	return lacking, nil
}

// readQueues adds their groups and queues to the named topics.
func (s Syncer) readQueues(ctx context.Context, topics map[catalog.Name]*topicfile.Existing, names []catalog.Name) error {
	if len(names) == 0 {
		return nil
	}
	wanted := make(map[string]*topicfile.Existing, len(names))
	for _, name := range names {
		t := topics[name]
		t.Groups, t.Backlogs, wanted[name.Short()] = map[string]bool{}, map[string]topicfile.Backlog{}, t
	}
	if err := s.listReaders(ctx, wanted); err != nil {
		return err
	}
	unshared, err := s.lacking(ctx, "share", names)
	if err != nil {
		return err
	}
	requests, ctx := errgroup.WithContext(ctx)
	requests.SetLimit(concurrency)
	for name, t := range topics {
		switch {
		case len(t.Queues) > 0:
			requests.Go(func() error { return s.describeQueues(ctx, name.String(), t) })
		case unshared[name]:
			requests.Go(func() error { return s.probeQueues(ctx, name.String(), t) })
		}
	}
	return requests.Wait()
}

// listReaders adds the names of their groups and queues to the topics, which are indexed by their listed names.
func (s Syncer) listReaders(ctx context.Context, topics map[string]*topicfile.Existing) error {
	ctx, progress, stop := s.whileProgressing(ctx)
	defer stop()
	for r, err := range s.Client.Admin().Readers(ctx, "") {
		if err != nil {
			return causeOf(ctx, err)
		}
		progress()
		switch t := topics[r.Topic]; {
		case t == nil:
		case r.IsQueue:
			t.Queues = append(t.Queues, topicfile.Queue{Name: r.Name, Settings: queuesettings.Default()})
		default:
			t.Groups[r.Name] = true
		}
	}
	return nil
}

// describeQueues fills in the settings and backlogs of a topic's queues, and drops those that were deleted meanwhile.
func (s Syncer) describeQueues(ctx context.Context, topic string, t *topicfile.Existing) error {
	listed := t.Queues
	t.Queues = nil
	for _, q := range listed {
		limited, cancel := context.WithTimeout(ctx, s.Timeout)
		d, err := s.Client.Queue(topic, q.Name).Describe(limited)
		cancel()
		if code := status.CodeOf(err); code == status.ReaderNotFound || code == status.TopicNotFound {
			continue
		}
		for _, name := range queuesettings.Names() {
			if value, ok := d.Settings[name]; ok && err == nil {
				err = queuesettings.Set(&q.Settings, name, value)
			}
		}
		if err != nil {
			return err
		}
		t.Queues, t.Backlogs[q.Name] = append(t.Queues, q), topicfile.Backlog{Records: d.Depth, Leased: d.InFlight}
	}
	return nil
}

// probeQueues finds out whether a topic has no queues or the listing has omitted them for lack of permission.
func (s Syncer) probeQueues(ctx context.Context, topic string, t *topicfile.Existing) error {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	for _, err := range s.Client.Admin().Queues(ctx, topic) {
		if t.QueuesHidden = status.CodeOf(err) == status.NotPermitted; !t.QueuesHidden && status.CodeOf(err) != status.TopicNotFound {
			return err
		}
	}
	return nil
}

// whileProgressing returns a context for a listing of any length. It is canceled when progress has not been called for
// s.Timeout.
func (s Syncer) whileProgressing(ctx context.Context) (limited context.Context, progress, stop func()) {
	limited, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(s.Timeout, func() { cancel(status.New(status.Timeout, "the broker did not respond within %v", s.Timeout)) })
	return limited, func() { timer.Reset(s.Timeout) }, func() { timer.Stop(); cancel(nil) }
}

// causeOf returns the timeout that has canceled a context of whileProgressing, and otherwise err.
func causeOf(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); status.CodeOf(cause) == status.Timeout {
		return cause
	}
	return err
}
