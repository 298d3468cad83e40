package topicfile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/internal/server/yamlfile"
	"github.com/quirelog/quire/status"
)

// Plan lists the changes that make a cluster match a file.
type Plan struct {
	// Changes are in the order of the file.
	Changes []Change
	// Unlisted names the topics that the file does not list, and the unlisted queues of the others. They are kept.
	Unlisted []Target
}

// Target names a topic or, if Queue is not empty, one of its queues.
type Target struct{ Topic, Queue string }

// Kind returns "topic" or "queue".
func (t Target) Kind() string {
	if t.Queue != "" {
		return "queue"
	}
	return "topic"
}

func (t Target) String() string {
	if t.Queue != "" {
		return fmt.Sprintf("queue %s of %s", t.Queue, t.Topic)
	}
	return "topic " + t.Topic
}

// Change creates or updates one topic or queue, with one request.
type Change struct {
	Target
	Line   int
	Create bool
	// Type is the type of a new topic.
	Type catalog.TopicType
	// Settings lists the settings that differ from the current ones or, for a creation, from the defaults.
	Settings []Difference
	// Losses describes the records that the change deletes.
	Losses []string
	// Warnings describes the settings that the cluster accepts but cannot fully meet.
	Warnings []string
	Stage    Stage
	// AddsPartitions is set if the topic gains partitions. limits then holds the size limits of the file, which would otherwise grow too.
	AddsPartitions bool
	limits         map[string]string
}

// GrowthWarning states the consequences of adding partitions.
const GrowthWarning = "Kafka producers will move keys to other partitions, so their new records can overtake unread ones, " +
	"and compaction keeps their old values. Partitions cannot be removed again"

// Stage orders changes. A cluster cannot apply a plan atomically, so each stage must succeed before the next starts.
type Stage int

// The stages, in their order.
const (
	// Unverified changes come first, because the cluster may reject them for a reason that the user cannot see.
	Unverified Stage = iota
	Topics
	Queues
	// Destructive changes come last, so that a failed run has deleted nothing that it could have kept, and so that
	// retention-hold-bytes protects the records of new queues.
	Destructive
)

// Values returns the new value of each setting that the request must name.
func (c *Change) Values() map[string]string {
	values := make(map[string]string, len(c.Settings))
	maps.Copy(values, c.limits)
	for _, s := range c.Settings {
		values[s.Name] = s.New
	}
	return values
}

// Explain adds the change's line and target to an error about it, and keeps the error's code.
func (c *Change) Explain(err error) error { return explain(c.Line, c.Target, err) }

func explain(line int, target Target, err error) error {
	return status.New(status.CodeOf(err), "line %d: %s: %s", line, target, yamlfile.Message(err))
}

// Destructive returns the changes that delete records.
func (p *Plan) Destructive() []Change {
	return slices.DeleteFunc(slices.Clone(p.Changes), func(c Change) bool { return len(c.Losses) == 0 })
}

// NewPlan compares the topics of a file with a cluster. It fails, with the line and the code that the cluster would
// return, if it can tell that the cluster would reject any of the changes.
func NewPlan(file []Topic, cluster *Cluster) (Plan, error) {
	p := planner{cluster: cluster}
	listed := make(map[catalog.Name]int, len(file))
	for i := range file {
		t := &file[i]
		name := cluster.Resolve(t.Name)
		if first, twice := listed[name]; twice {
			return Plan{}, yamlfile.Errorf(t.Line, "%s is the same topic as the one in line %d", t.Name, first)
		}
		listed[name] = t.Line
		if err := p.add(t, name); err != nil {
			return Plan{}, err
		}
	}
	for _, name := range slices.SortedFunc(maps.Keys(cluster.Topics), catalog.Name.Compare) {
		if _, ok := listed[name]; !ok {
			p.Unlisted = append(p.Unlisted, Target{Topic: name.Short()})
		}
	}
	return p.Plan, nil
}

// planner builds a Plan.
type planner struct {
	Plan
	cluster *Cluster
	// created counts the topics that the plan creates.
	created uint64
}

// add plans the changes of one topic and its queues.
func (p *planner) add(t *Topic, name catalog.Name) error {
	before, existing := len(p.Changes), p.cluster.Topics[name]
	forbidden := explain(t.Line, Target{Topic: t.Name}, status.New(status.NotPermitted, "changing it requires the permission manage"))
	if existing == nil && p.cluster.Unmanaged[name] {
		return forbidden
	}
	err := p.addTopic(t, name, existing)
	if err == nil {
		err = p.addQueues(t, cmp.Or(existing, &Existing{}))
	}
	if err == nil && len(p.Changes) > before && p.cluster.Unmanaged[name] {
		return forbidden
	}
	return err
}

// addTopic plans the creation of a topic if existing is nil, and otherwise its update.
func (p *planner) addTopic(t *Topic, name catalog.Name, existing *Existing) error {
	c, old := Change{Target: Target{Topic: t.Name}, Line: t.Line, Stage: Topics}, catalog.DefaultSettings()
	if _, listed := t.keyLines["kafka-configs"]; !listed && existing != nil {
		// Kafka clients maintain this setting, so a file that omits it leaves it alone.
		kept := *t
		kept.Settings.KafkaConfigs = existing.Settings.KafkaConfigs
		t = &kept
	}
	const fixed = "cannot be changed after a topic is created: correct the file, or use another name for a new topic"
	switch {
	case existing == nil:
		if err := p.cluster.checkCreation(name, p.created); err != nil {
			return c.Explain(err)
		}
		c.Create, c.Type = true, t.Type
		p.created++
	case existing.Type != t.Type:
		return explain(t.lineOf("type"), c.Target, status.New(status.ConditionFailed, "it has the type %v, which %s", existing.Type, fixed))
	case existing.Settings.KeyIndex != t.Settings.KeyIndex:
		return explain(t.lineOf("key-index"), c.Target,
			status.New(status.ConditionFailed, "it has key-index=%v, which %s", existing.Settings.KeyIndex, fixed))
	case existing.Settings.Partitions > t.Settings.Partitions:
		return explain(t.lineOf("partitions"), c.Target,
			status.New(status.ConditionFailed, "it has partitions=%d, which cannot be lowered: correct the file, or use another name for a new topic",
				existing.Settings.Partitions))
	case existing.Settings == t.Settings:
		return nil
	default:
		old = existing.Settings
		c.Losses = losses(t.Type, old, t.Settings)
	}
	// Only the broker knows whether the ranges of an existing topic can become its partitions.
	adopts := existing != nil && old.Partitions == 0 && t.Settings.Partitions > 0
	unverified, line, err := p.cluster.checkSettings(t, old)
	switch {
	case err != nil:
		return explain(line, c.Target, err)
	case len(c.Losses) > 0:
		c.Stage = Destructive
	case unverified, adopts:
		c.Stage = Unverified
	}
	c.Settings, c.Warnings = topicDifferences(old, t.Settings), p.cluster.warnings(t.Settings, old)
	if adopts {
		c.Warnings = append(c.Warnings, "partitions is permanent, and must equal the number of ranges that the topic has")
	}
	if old.Partitions > 0 && t.Settings.Partitions > old.Partitions {
		if err := p.cluster.Level.Require(feature.AddedPartitions, "adding partitions"); err != nil {
			return explain(t.lineOf("partitions"), c.Target, err)
		}
		c.addPartitions(old, t.Settings)
	}
	if existing != nil && old.Partitioner != t.Settings.Partitioner {
		c.Warnings = append(c.Warnings, "a new partitioner moves keys to other partitions, so their new records can overtake unread ones")
	}
	p.Changes = append(p.Changes, c)
	return nil
}

// addPartitions completes a change that raises the number of partitions.
func (c *Change) addPartitions(old, next catalog.Settings) {
	values := next.Values()
	c.limits = map[string]string{"retention-bytes": values["retention-bytes"], "retention-hold-bytes": values["retention-hold-bytes"]}
	c.AddsPartitions, c.Warnings = true, append(c.Warnings, GrowthWarning)
	if scaled := old.WithPartitions(next.Partitions); next.RetentionBytes > 0 && next.PerPartition(next.RetentionBytes) < old.PerPartition(old.RetentionBytes) {
		c.Warnings = append(c.Warnings, "each partition gets a smaller share of retention-bytes: to keep it, set "+SettingValues(scaled)["retention-bytes"])
	}
}

func (p *planner) addQueues(t *Topic, existing *Existing) error {
	if existing.QueuesHidden && len(t.Queues) > 0 {
		return explain(t.lineOf("queues"), Target{Topic: t.Name}, status.New(status.NotPermitted, "comparing its queues requires the permission share"))
	}
	unlisted := make(map[string]Queue, len(existing.Queues))
	for _, q := range existing.Queues {
		unlisted[q.Name] = q
	}
	count := len(existing.Queues)
	for _, q := range t.Queues {
		old, exists := unlisted[q.Name]
		if delete(unlisted, q.Name); !exists {
			old.Settings = queuesettings.Default()
			count++
		}
		c := Change{Target: Target{t.Name, q.Name}, Line: q.Line, Create: !exists, Settings: queueDifferences(old.Settings, q.Settings), Stage: Queues}
		backlog, reorders := existing.Backlogs[q.Name], exists && old.Settings.Ordered != q.Settings.Ordered
		switch unsupported := queuesettings.CheckSupported(q.Settings, p.cluster.Level); {
		case exists && len(c.Settings) == 0:
			continue
		case unsupported != nil:
			return c.Explain(unsupported)
		case !exists && existing.Groups[q.Name]:
			return c.Explain(status.New(status.ConditionFailed, "a consumer group has this name: choose another"))
		case !exists && count > queuesettings.MaxQueues:
			return c.Explain(status.New(status.LimitReached, "a topic can have at most %d queues", queuesettings.MaxQueues))
		case reorders && backlog.Leased > 0:
			return c.Explain(status.New(status.ConditionFailed,
				"its order cannot be changed while records are leased: run `quire queue pause`, and let its workers finish"))
		case reorders && backlog.Records > 0: // a record that awaits redelivery prevents the change too
			c.Stage = Unverified
		}
		p.Changes = append(p.Changes, c)
	}
	for _, name := range slices.Sorted(maps.Keys(unlisted)) {
		p.Unlisted = append(p.Unlisted, Target{t.Name, name})
	}
	return nil
}
