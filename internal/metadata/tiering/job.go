package tiering

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Action is the kind of a Step.
type Action uint8

// The actions of a Job.
const (
	// Done ends the job.
	Done Action = iota
	// Propose submits Step.Command to the catalog.
	Propose
	// Put uploads the segment as Step.Object, which has no size yet. Report success with Job.Written.
	Put
	// Verify reads all of Step.Object and checks it against the segment. Report the result with Job.Verified or
	// Job.Damaged.
	Verify
)

// Step is the next thing to do for a segment. If it fails, the caller must call Job.Failed and should pause.
type Step struct {
	Action  Action
	Command catalog.Command
	Object  catalog.Object
	// Overdue is set if the segment already exceeds a local limit, so that its upload should not be throttled.
	Overdue bool
}

// Job uploads one segment and releases its replicas. It derives each step from the catalog, and keeps only its current
// upload attempt and the results of its uploads and verifications. It may therefore be dropped at any point, and a
// proposal with an unknown outcome needs no special handling.
type Job struct {
	Task
	// attempt is the object ID in this job's last BeginUpload. It is reused after a failed Put, because the retry
	// writes the same bytes, so that an outage does not fill the catalog with retired attempts.
	attempt           catalog.ObjectID
	written           catalog.Object
	verified, damaged catalog.ObjectID
}

// Next returns the job's next step. t is the topic's current catalog entry, or nil if the topic was deleted. If the job
// starts a new upload attempt, it uses random as the attempt's ID.
func (j *Job) Next(e *Env, t *catalog.Topic, random ident.Incarnation) Step {
	if t == nil || !t.Settings.Tiered() || !e.Usable() {
		return Step{}
	}
	local := e.localSegments(t)
	i := slices.IndexFunc(local, func(l localSegment) bool { return l.ID == j.Segment })
	if i < 0 || !e.uploads(local[i].SealedSegment) {
		return Step{}
	}
	l, o := local[i], local[i].Object
	switch {
	case o != nil && o.ObjectID == j.damaged:
	case e.stored(o):
		return j.release(e, t, l)
	case o != nil && o.ObjectID == j.attempt && e.Bucket.Owns(o.Owner):
		return j.upload(e, t, l)
	}
	if e.broken == ruleNameFirst && j.written.Size == 0 {
		return Step{Action: Put, Object: catalog.Object{ObjectID: catalog.ObjectID{Owner: e.Bucket.Owner, Segment: l.ID, Attempt: random}}}
	}
	j.attempt = catalog.ObjectID{Owner: e.Bucket.Owner, Segment: l.ID, Attempt: random}
	begin := catalog.BeginUpload{Topic: t.ID, Range: l.in, Object: j.attempt}
	if o != nil {
		begin.Before = o.Attempt
	}
	return Step{Action: Propose, Command: begin}
}

func (j *Job) upload(e *Env, t *catalog.Topic, l localSegment) Step {
	switch {
	case j.written.ObjectID != j.attempt:
		return Step{Action: Put, Object: catalog.Object{ObjectID: j.attempt}, Overdue: l.due}
	case j.verified != j.attempt && e.broken != ruleVerifyUpload:
		return Step{Action: Verify, Object: j.written, Overdue: l.due}
	}
	return Step{Action: Propose, Command: catalog.CommitUpload{Topic: t.ID, Range: l.in, Object: j.written}}
}

// release returns the next step towards releasing the segment's replicas. The object is verified again first, unless
// this job has just verified it: the upload may be days old, and a damaged object can be replaced only while the
// replicas exist.
func (j *Job) release(e *Env, t *catalog.Topic, l localSegment) Step {
	switch {
	case !l.due || e.Bucket.Contested:
		return Step{}
	case j.verified != l.Object.ObjectID && e.broken != ruleVerifyRelease:
		return Step{Action: Verify, Object: *l.Object, Overdue: true}
	}
	return Step{Action: Propose, Command: catalog.ReleaseReplicas{
		Topic: t.ID, TopicVersion: t.Version, Range: l.in, Object: l.Object.ObjectID,
	}}
}

// Written reports that a Put stored the given object.
func (j *Job) Written(o catalog.Object) { j.written = o }

// Verified reports that an object is complete and intact.
func (j *Job) Verified(id catalog.ObjectID) { j.verified = id }

// Damaged reports that an object is missing or has the wrong contents. The job then uploads a new one.
func (j *Job) Damaged(id catalog.ObjectID) { j.damaged = id }

// Failed reports that a step failed. The job discards its last verification, which will be outdated after the pause
// before the retry.
func (j *Job) Failed() { j.verified = catalog.ObjectID{} }
