// Package tiering decides when sealed segments are uploaded to the bucket, when they leave the nodes, and when
// objects are deleted. It is pure: package broker/tier performs the steps that it returns.
//
// Objects are immutable and the catalog records which object is current for each segment, so no rule needs a
// conditional write, which some object stores ignore. These rules hold even if a node is killed at any step:
//
//   - The catalog names an object before it exists, so an interrupted upload is found and deleted later.
//   - An upload is committed only after it has been read back and verified.
//   - Replicas are released only directly after such a verification, and only for an object that this cluster
//     owns. The segments that a failover reads are never released.
//   - An object is deleted only after the catalog has retired it, the grace period has passed, and the bucket
//     shows no sign of another cluster that uses it. Only an erasure of keys shortens that period; see [Evidence].
//
// [Env.Plan] finds the segments that need work, a [Job] takes one of them through the steps, and [Env.Claim],
// [Env.Heartbeat] and [Env.Sweep] are the periodic duties of the control plane's leader.
package tiering

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Env holds the inputs of a node's tiering decisions: its identity, its view of the cluster and bucket, and the time.
type Env struct {
	// Self is the node's store, and Alive reports whether it considers a store's node alive.
	Self  ident.StoreID
	Alive func(ident.StoreID) bool
	// Location is the bucket that this node is configured with, and Bucket is the catalog's record.
	Location string
	Bucket   catalog.Bucket
	// Now is the cluster time. Unless ClockOK is set, nothing is released or deleted because of its age.
	Now     ident.Timestamp
	ClockOK bool
	// Written, if not nil, returns a segment's last append time, corrected for the clock steps since then.
	Written func(ident.TopicID, *catalog.SealedSegment) ident.Timestamp

	broken rule
}

// Usable reports whether the cluster has claimed a bucket and this node is configured with the same one.
func (e *Env) Usable() bool {
	return !e.Bucket.Owner.IsZero() && (e.Bucket.Location == e.Location || e.broken == ruleSameLocation)
}

// rule names a safety rule. The simulation disables each in turn, and expects a violation.
type rule uint8

const (
	ruleSameLocation rule = iota + 1
	ruleNameFirst
	ruleVerifyUpload
	ruleVerifyRelease
	ruleReleaseOwned
	ruleKeepRecovery
	ruleLocalLimit
	ruleGrace
	ruleDeleteOwned
	ruleHeartbeat
	ruleHeirs
	ruleKeepHeartbeat
	ruleCount
)
