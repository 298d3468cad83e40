package rotation

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// Node is a member of the cluster and its report.
type Node struct {
	Name  string
	Alive bool
	// Report is nil if the node has not responded.
	Report *quirev1.NodeCredentials
}

// Survey is the state of all nodes. A single-node broker is one Node without a name or a secret.
type Survey struct {
	Nodes   []Node
	Retired Retired
}

// names lists the nodes that match, or returns "" if none does.
func (s *Survey) names(match func(Node) bool) string {
	var names []string
	for _, n := range s.Nodes {
		if match(n) {
			names = append(names, cmp.Or(n.Name, "this broker"))
		}
	}
	return strings.Join(names, ", ")
}

// reporting lists the nodes that have responded with a report that matches.
func (s *Survey) reporting(match func(*quirev1.NodeCredentials) bool) string {
	return s.names(func(n Node) bool { return n.Report != nil && match(n.Report) })
}

func isSilent(n Node) bool { return n.Report == nil }

func reject(format string, args ...any) error {
	return status.New(status.ConditionFailed, format, args...)
}

// checkResponded returns an error if a live node has not responded.
func (s *Survey) checkResponded() error {
	if late := s.names(func(n Node) bool { return n.Alive && isSilent(n) }); late != "" {
		return reject("no response from %s: check `quire cluster status`, and try again", late)
	}
	return nil
}

// SecretStage is the progress of replacing the cluster secret.
type SecretStage string

// The stages, in order.
const (
	SecretStable SecretStage = "stable"
	// SecretDistributing means that the nodes do not all have the same new secret yet.
	SecretDistributing SecretStage = "distributing"
	// SecretReady means that the old secret can be retired.
	SecretReady SecretStage = "ready"
	// SecretRetired means that only the new secret is accepted, but files remain to be updated.
	SecretRetired SecretStage = "retired"
)

// newest returns the fingerprint of the secret that a node's files tell it to move to.
func newest(r *quirev1.NodeCredentials) string {
	for _, f := range []string{r.NextSecretFile, r.SecretFile} {
		if slices.Contains(r.Accepted, f) {
			return f
		}
	}
	return strings.Join(r.Accepted, " ") // the files are outdated, so the node has at most one secret
}

// successor returns the new secret of the first node that has several, or "" if no node has.
func (s *Survey) successor() string {
	for _, n := range s.Nodes {
		if len(n.Report.GetAccepted()) > 1 {
			return newest(n.Report)
		}
	}
	return ""
}

// Secret returns the stage of the cluster secret, and what the operator must do next.
func (s *Survey) Secret() (_ SecretStage, advice string) {
	if obstacle := s.secretObstacle(); obstacle != "" {
		return SecretDistributing, obstacle
	}
	if s.successor() != "" {
		if down := s.names(isSilent); down != "" {
			return SecretDistributing, "cannot check the secret of " + down + ": start or remove each, or run " +
				"`quire cluster secret retire --force` and give each the new secret before it starts"
		}
		return SecretReady, "all nodes have the new secret: run `quire cluster secret retire`"
	}
	if outdated := s.reporting(func(r *quirev1.NodeCredentials) bool {
		return r.SecretFile != "" && !slices.Contains(r.Accepted, r.SecretFile)
	}); outdated != "" {
		return SecretRetired, "the secret-file of " + outdated + " has a retired secret: put the new secret there, and delete the " + NextSuffix + " file"
	}
	return SecretStable, ""
}

// secretObstacle describes why the nodes that have responded do not agree on their newest secret, or returns "".
func (s *Survey) secretObstacle() string {
	for _, n := range s.Nodes {
		switch r := n.Report; {
		case r.GetSecretError() != "":
			return "node " + n.Name + " cannot use its secret files: " + r.SecretError
		case r.GetNextSecretFile() != "" && slices.Contains(s.Retired, r.NextSecretFile):
			return "the " + NextSuffix + " file of " + n.Name + " has a secret that was retired before: generate a new one, or delete the file"
		}
	}
	next := s.successor()
	lacking := s.reporting(func(r *quirev1.NodeCredentials) bool { return newest(r) != next })
	if next == "" || lacking == "" {
		return ""
	}
	return "the new secret of " + s.reporting(func(r *quirev1.NodeCredentials) bool { return newest(r) == next }) +
		" is missing on " + lacking + ": put the same secret into a file named like secret-file plus " + NextSuffix + " on every node"
}

// RetireSecrets returns the fingerprints to retire, or an error if that would disconnect a node. With force, it ignores
// a minority of nodes that are down. The result is empty if the step has been done already.
func (s *Survey) RetireSecrets(force bool) (old []string, err error) {
	if s.reporting(func(r *quirev1.NodeCredentials) bool { return r.SecretFile != "" }) == "" {
		return nil, reject("this broker is not part of a cluster, so it has no cluster secret")
	}
	stage, advice := s.Secret()
	switch {
	case stage == SecretRetired:
		return nil, nil
	case stage == SecretStable:
		return nil, reject("no node has a new secret: put one into a file named like secret-file plus %s on every node", NextSuffix)
	case stage == SecretDistributing && (!force || s.secretObstacle() != ""):
		return nil, reject("%s", advice)
	}
	if err := s.checkResponded(); err != nil {
		return nil, err
	}
	responded, next := 0, s.successor()
	for _, n := range s.Nodes {
		if n.Report != nil {
			responded++
			old = append(old, n.Report.Accepted...)
		}
	}
	if 2*responded <= len(s.Nodes) {
		return nil, reject("only %d of %d nodes have responded: start %s first", responded, len(s.Nodes), s.names(isSilent))
	}
	slices.Sort(old)
	return slices.DeleteFunc(slices.Compact(old), func(f string) bool { return f == next }), nil
}

// Proven reports whether the newest secret has been proven on all connections between the nodes. Retiring the others
// closes no connection then.
func (s *Survey) Proven() bool {
	return s.reporting(func(r *quirev1.NodeCredentials) bool { return r.Unproven > 0 }) == ""
}

// HasOneSecret reports whether no node that has responded accepts a second secret.
func (s *Survey) HasOneSecret() bool { return s.successor() == "" }
