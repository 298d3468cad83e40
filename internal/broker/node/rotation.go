package node

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/auth/rotation"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/tlsconf"
)

// addCredentials adds this node's secrets and certificate authorities to its usage.
func (b *Broker) addCredentials(u *quirev1.NodeUsage) {
	if !b.Level().Has(feature.Rotation) {
		return
	}
	u.Credentials = new(quirev1.NodeCredentials)
	b.cluster.ReportSecrets(u.Credentials)
	if clients, ok := b.clients.Load().(ClientHandler); ok {
		clients.ReportAuthorities(u.Credentials)
	}
}

// SurveyCredentials asks all nodes for their secrets and certificate authorities.
func (b *Broker) SurveyCredentials(ctx context.Context) *rotation.Survey {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return b.extractSurvey(b.clusterUsage(ctx))
}

// extractSurvey moves the credentials out of the nodes' usage, which clients may see, and into a survey.
func (b *Broker) extractSurvey(usage []*quirev1.NodeUsage) *rotation.Survey {
	reports := map[string]*quirev1.NodeCredentials{}
	for _, u := range usage {
		reports[u.Node], u.Credentials = u.Credentials, nil
	}
	if b.cluster == nil {
		return &rotation.Survey{Nodes: []rotation.Node{{Alive: true, Report: reports[""]}}}
	}
	s := &rotation.Survey{Retired: b.cluster.RetiredSecrets()}
	for _, n := range b.Topics.Nodes() {
		if !n.Lost {
			s.Nodes = append(s.Nodes, rotation.Node{Name: n.Name, Alive: b.members.Alive(n.Store), Report: reports[n.Name]})
		}
	}
	slices.SortFunc(s.Nodes, func(x, y rotation.Node) int { return cmp.Compare(x.Name, y.Name) })
	return s
}

// rotationProblems reports unfinished replacements. It removes the credentials from the usage.
func (b *Broker) rotationProblems(usage []*quirev1.NodeUsage) []*problem {
	var authorities tlsconf.Authorities
	if clients, ok := b.clients.Load().(ClientHandler); ok {
		authorities = clients.Authorities()
	}
	return b.extractSurvey(usage).Problems(authorities)
}

// RetireSecrets makes all nodes reject the cluster secrets with the given fingerprints. The broker must be part of a
// cluster.
func (b *Broker) RetireSecrets(ctx context.Context, fingerprints []string) error {
	if err := b.addRetiredSecrets(ctx, fingerprints); err != nil {
		return err
	}
	// Raft syncs the commit index only with the next entry. Without one, nodes that lose power now would accept the old
	// secret again until they have elected a leader.
	return b.addRetiredSecrets(ctx, nil)
}

func (b *Broker) addRetiredSecrets(ctx context.Context, fingerprints []string) error {
	for {
		_, token, _ := b.AccessEntries()
		entry := catalog.Access{Name: rotation.RetiredEntry, Value: b.cluster.RetiredSecrets().With(fingerprints).Encode()}
		if err := b.PutAccess(ctx, entry, token); !errors.Is(err, catalog.ErrConflict) {
			return err
		}
	}
}
