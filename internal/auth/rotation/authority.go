package rotation

import (
	"fmt"
	"strings"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
)

// MaxClientExamples limits the clients that a report or an error names.
const MaxClientExamples = 5

// AuthorityStep is a request to advance or undo the replacement of the CA.
type AuthorityStep struct {
	Step  quirev1.RotationRequest_Step
	Force bool
	// Next is the successor for a start. Supplied is set if the operator chose it.
	Next     *tlsconf.Authority
	Supplied bool
	// CallerOnStandby is set if the operator's own connection relies on Authorities.Standby.
	CallerOnStandby bool
}

// Apply returns the CAs after the step, or an error if it is too early. Repeating a start or a switch changes nothing.
// Nodes that are down do not matter, because a node lets no client log in until it has caught up with the catalog.
func (q *AuthorityStep) Apply(a tlsconf.Authorities, s *Survey) (tlsconf.Authorities, error) {
	stage := a.Stage()
	switch {
	case a.Current == nil:
		return a, reject("the cluster has no certificate authority, because it has never required authentication")
	case q.Step == quirev1.RotationRequest_STEP_START_CA:
		return q.start(a, s)
	case stage == tlsconf.Stable:
		return a, reject("the certificate authority is not being replaced: `quire cluster ca start` is the first step")
	case q.Step == quirev1.RotationRequest_STEP_SWITCH_CA:
		return tlsconf.Authorities{Current: a.Current, Next: a.Next, Switched: true}, s.checkAgree(a)
	case q.Step == quirev1.RotationRequest_STEP_UNDO_CA && stage == tlsconf.Switched:
		return tlsconf.Authorities{Current: a.Current, Next: a.Next}, nil
	case q.Step == quirev1.RotationRequest_STEP_FINISH_CA && stage == tlsconf.Started:
		return a, reject("clients still get certificates from the old authority: run `quire cluster ca switch` first")
	}
	return tlsconf.Authorities{Current: a.Issuer()}, q.checkStandbyUnused(a, s)
}

func (q *AuthorityStep) start(a tlsconf.Authorities, s *Survey) (tlsconf.Authorities, error) {
	switch {
	case a.Next != nil && (!q.Supplied || q.Next.Pin() == a.Next.Pin()):
		return a, nil
	case a.Next != nil:
		return a, reject("the certificate authority is already being replaced by another one: finish that, or run `quire cluster ca undo`")
	case q.Next.Pin() == a.Current.Pin():
		return a, reject("the key pair is that of the current certificate authority: generate a new one with `quire config secrets DIR`")
	case s.successor() != "" && !q.Force:
		return a, reject("the old cluster secret is still accepted, and would give access to the new authority's key: " +
			"run `quire cluster secret retire` first")
	}
	return tlsconf.Authorities{Current: a.Current, Next: q.Next}, nil
}

// Uses reports whether all live nodes use the given CAs.
func (s *Survey) Uses(a tlsconf.Authorities) bool { return s.checkAgree(a) == nil }

// checkAgree returns an error unless all live nodes use the given CAs.
func (s *Survey) checkAgree(a tlsconf.Authorities) error {
	if behind := s.reporting(func(r *quirev1.NodeCredentials) bool { return r.Authorities != a.ID() }); behind != "" {
		return reject("the previous step has not reached %s: check `quire cluster status`, and try again", behind)
	}
	return s.checkResponded()
}

// checkStandbyUnused returns an error if dropping the CA that is not the issuer would shut clients out.
func (q *AuthorityStep) checkStandbyUnused(a tlsconf.Authorities, s *Survey) error {
	if q.CallerOnStandby {
		return reject("this would lock you out, because your own connection relies on the authority that it drops: "+
			"put pin=%s into your URL, and try again", a.Issuer().Pin())
	}
	if err := s.checkAgree(a); err != nil || q.Force {
		return err
	}
	if clients := s.standbyClients(); clients != "" {
		return reject("clients rely on the authority that this drops (%s): restart them with pin=%s or the output of "+
			"`quire access ca`, or disconnect them with --force", clients, a.Issuer().Pin())
	}
	return nil
}

// standbyClients describes the connections that rely on Authorities.Standby, or returns "" if there are none.
func (s *Survey) standbyClients() string {
	var examples []string
	total := 0
	for _, n := range s.Nodes {
		total += int(n.Report.GetOldClients())
		examples = append(examples, n.Report.GetOldClientExamples()...)
	}
	if examples = examples[:min(len(examples), MaxClientExamples)]; total > len(examples) {
		examples = append(examples, fmt.Sprintf("and %d more", total-len(examples)))
	}
	return strings.Join(examples, ", ")
}

// AuthorityAdvice returns what the operator must do next, or "" if the CA is not being replaced.
func (s *Survey) AuthorityAdvice(a tlsconf.Authorities) string {
	switch a.Stage() {
	case tlsconf.Started:
		return "give the output of `quire access ca` to the clients that use a CA file, and then run `quire cluster ca switch`"
	case tlsconf.Switched:
		advice := "give every client pin=" + a.Next.Pin() + " or the output of `quire access ca`, and then run `quire cluster ca finish`"
		if clients := s.standbyClients(); clients != "" {
			advice += "; still connected through the old authority: " + clients
		}
		return advice
	}
	return ""
}

// Problems returns a problem for each replacement that is unfinished.
func (s *Survey) Problems(a tlsconf.Authorities) (all []*quirev1.Problem) {
	if stage, advice := s.Secret(); stage != SecretStable {
		cause := "the old secret is still accepted"
		if stage == SecretRetired {
			cause = "the old secret is rejected, and a node that has only that one cannot start"
		}
		all = append(all, &quirev1.Problem{
			Kind: "secret_rotation", Summary: "the replacement of the cluster secret is unfinished", Cause: cause, Remedy: advice,
		})
	}
	if advice := s.AuthorityAdvice(a); advice != "" {
		all = append(all, &quirev1.Problem{
			Kind: "ca_rotation", Summary: "the replacement of the certificate authority is unfinished",
			Cause: "the old authority is still valid", Remedy: advice,
		})
	}
	return all
}
