package health

import (
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/auth/rotation"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
)

// Servers describes the certificates of a broker's servers.
type Servers interface {
	// Authorities returns the certificate authorities that the servers use, and ReportAuthorities describes them and their
	// clients in r.
	Authorities() tlsconf.Authorities
	ReportAuthorities(r *quirev1.NodeCredentials)
}

// addCredentials adds this node's secrets and certificate authorities to its usage.
func (um *UsageMeter) addCredentials(u *quirev1.NodeUsage) {
	u.Credentials = new(quirev1.NodeCredentials)
	um.cfg.Cluster.ReportSecrets(u.Credentials)
	if um.cfg.Servers != nil {
		um.cfg.Servers.ReportAuthorities(u.Credentials)
	}
}

// SurveyCredentials asks all nodes for their secrets and certificate authorities.
func (um *UsageMeter) SurveyCredentials(ctx context.Context) *rotation.Survey {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return um.extractSurvey(um.clusterUsage(ctx))
}

// extractSurvey moves the credentials out of the nodes' usage, which clients may see, and into a survey.
func (um *UsageMeter) extractSurvey(usage []*quirev1.NodeUsage) *rotation.Survey {
	reports := map[string]*quirev1.NodeCredentials{}
	for _, u := range usage {
		reports[u.Node], u.Credentials = u.Credentials, nil
	}
	if um.cfg.Cluster == nil {
		return &rotation.Survey{Nodes: []rotation.Node{{Alive: true, Report: reports[""]}}}
	}
	s := &rotation.Survey{Retired: um.cfg.Cluster.RetiredSecrets()}
	for _, n := range um.cfg.Control.Nodes() {
		if !n.Lost {
			s.Nodes = append(s.Nodes, rotation.Node{Name: n.Name, Alive: um.cfg.Members.Alive(n.Store), Report: reports[n.Name]})
		}
	}
	slices.SortFunc(s.Nodes, func(x, y rotation.Node) int { return cmp.Compare(x.Name, y.Name) })
	return s
}

// rotationProblems reports unfinished replacements. It removes the credentials from the usage.
func (um *UsageMeter) rotationProblems(usage []*quirev1.NodeUsage) []*problem {
	var authorities tlsconf.Authorities
	if um.cfg.Servers != nil {
		authorities = um.cfg.Servers.Authorities()
	}
	return um.extractSurvey(usage).Problems(authorities)
}
