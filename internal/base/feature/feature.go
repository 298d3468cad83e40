// Package feature lists everything that a node or client may use only once the other side supports it.
//
// Each build has a [Level], and each [Feature] belongs to the level that introduced it. A node advertises its level when it starts,
// and a cluster runs at the lowest level of its nodes. Until the cluster has a feature, its data is neither stored nor sent, because
// an older node would reject or misread it.
//
// Only this package compares levels. Other packages ask for a feature by name. A broker does so only above [Floor], and only in a file
// named compat.go, together with what it does without the feature, so that it is clear what can go when the floor rises.
package feature

import (
	"slices"

	"github.com/quirelog/quire/status"
)

// Level identifies the set of formats and requests that a build supports. The first release advertises no level, so zero is
// treated as level 1.
type Level uint32

// Latest is the level of this build.
const Latest Level = 10

// Floor is the lowest level of a node beside which this build runs. A broker may therefore use every feature up to it without a
// check. Clients still check them all, because they also connect to older brokers.
const Floor Level = 9

// Feature names a format or request that older builds do not support. The zero value is [Initial], which every build has.
type Feature uint8

// Level returns the level that introduced f.
func (f Feature) Level() Level { return table[f].Level }

// Has reports whether a build or cluster at level l supports f.
func (l Level) Has(f Feature) bool { return l.Includes(f.Level()) }

// Includes reports whether l supports all the features of other.
func (l Level) Includes(other Level) bool { return max(l, 1) >= other }

// Require returns not_supported unless a cluster at level l supports f. what names the rejected operation in the message.
func (l Level) Require(f Feature, what string) error {
	if l.Has(f) {
		return nil
	}
	return status.New(status.NotSupported, "%s requires a newer version on all nodes: finish the upgrade, see `quire cluster nodes`", what)
}

// Release returns the released commit that has level l, or "" if there is none.
func (l Level) Release() string { return releases[l] }

// Row describes a feature.
type Row struct {
	Level Level
	// Description is a phrase for the manual, in Markdown.
	Description string
}

// Table returns all features in the order of their levels.
func Table() []Row { return slices.Clone(table[:]) }
