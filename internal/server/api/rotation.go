package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/auth/rotation"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// A step surveys the nodes for up to surveyTimeout, until they are ready for it or have applied it. They usually lag by
// milliseconds only.
const (
	surveyTimeout  = time.Second
	surveyInterval = 100 * time.Millisecond
)

// rotationActions has the audit action of each step.
var rotationActions = map[quirev1.RotationRequest_Step]string{
	quirev1.RotationRequest_STEP_RETIRE_SECRET: "retire cluster secret",
	quirev1.RotationRequest_STEP_START_CA:      "start CA replacement",
	quirev1.RotationRequest_STEP_SWITCH_CA:     "switch CA",
	quirev1.RotationRequest_STEP_FINISH_CA:     "finish CA replacement",
	quirev1.RotationRequest_STEP_UNDO_CA:       "undo CA step",
}

// rotate performs a step in replacing the cluster secret or the certificate authority, and returns the state of both.
// Any client may ask for the certificates, which are public. The advice needs the monitor role.
func (a Admin) rotate(ctx context.Context, q *quirev1.RotationRequest) (*quirev1.AccessResponse, error) {
	s, cfg := a.s, &a.s.service.cfg
	if cfg.Guard == nil || cfg.Secrets == nil {
		return nil, status.New(status.NotSupported, "an embedded broker has no cluster secret and no certificate authority")
	}
	if step := q.GetStep(); step != quirev1.RotationRequest_STEP_UNSPECIFIED {
		action, known := rotationActions[step]
		if !known {
			return nil, status.New(status.NotSupported, "this broker does not support rotation step %d: upgrade the broker", step)
		}
		var pin string
		err := s.perform(&Operation{Permission: MayAdminister, Audit: action}, &pin, func() (err error) {
			pin, err = a.rotationStep(ctx, q)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	authorities := cfg.Guard.Authorities()
	res := &quirev1.RotationStatus{CaStage: string(authorities.Stage())}
	if authorities.Current != nil {
		res.Pin, res.Certificates = authorities.Current.Pin(), authorities.Bundle()
	}
	if authorities.Next != nil {
		res.NextPin = authorities.Next.Pin()
	}
	if s.hasRole(MayMonitor) {
		survey := cfg.Secrets.SurveyCredentials(ctx)
		stage, advice := survey.Secret()
		res.SecretStage, res.SecretAdvice, res.CaAdvice = string(stage), advice, survey.AuthorityAdvice(authorities)
	}
	return &quirev1.AccessResponse{Rotation: res}, nil
}

// rotationStep performs an authorized step. It returns the pin of the new certificate authority, if the step has one.
func (a Admin) rotationStep(ctx context.Context, q *quirev1.RotationRequest) (pin string, err error) {
	service := a.s.service
	guard := service.cfg.Guard
	if err := guard.Sync(ctx); err != nil {
		return "", err
	}
	if q.Step == quirev1.RotationRequest_STEP_RETIRE_SECRET {
		return "", service.retireSecrets(ctx, q.Force)
	}
	step := rotation.AuthorityStep{
		Step: q.Step, Force: q.Force, Supplied: len(q.Keypair) > 0, CallerOnStandby: slices.Contains(guard.StandbyClients(), a.s.Address()),
	}
	if q.Step == quirev1.RotationRequest_STEP_START_CA {
		if step.Next, err = successorOf(q.Keypair); err != nil {
			return "", err
		}
	}
	before := guard.Authorities()
	survey := service.surveyUntil(ctx, func(s *rotation.Survey) bool {
		_, err := step.Apply(before, s)
		return err == nil
	})
	err = guard.ChangeAuthorities(ctx, func(now tlsconf.Authorities) (tlsconf.Authorities, error) { return step.Apply(now, survey) })
	after := guard.Authorities()
	if err == nil {
		service.surveyUntil(ctx, func(s *rotation.Survey) bool { return s.Uses(after) })
	}
	for _, next := range []*tlsconf.Authority{before.Next, after.Next} {
		if next != nil {
			pin = next.Pin()
		}
	}
	return pin, err
}

// successorOf returns the certificate authority in keypair, or a new one if that is empty.
func successorOf(keypair []byte) (*tlsconf.Authority, error) {
	if len(keypair) == 0 {
		return tlsconf.NewAuthority()
	}
	next, err := tlsconf.DecodeAuthority(keypair)
	if err == nil {
		err = next.Check(time.Now())
	}
	if err != nil {
		return nil, invalid("cannot use the key pair: %v; `quire config secrets DIR` generates one as ca-keypair.pem", err)
	}
	return next, nil
}

// retireSecrets retires all cluster secrets but the newest. Connections that are still unproven after the surveys do
// not stop it: their other end may be the party that the operator wants to shut out.
func (s *Service) retireSecrets(ctx context.Context, force bool) error {
	old, err := s.surveyUntil(ctx, func(survey *rotation.Survey) bool {
		_, err := survey.RetireSecrets(force)
		return err == nil && survey.Proven()
	}).RetireSecrets(force)
	if err != nil || len(old) == 0 {
		return err
	}
	if err := s.cfg.Secrets.RetireSecrets(ctx, old); err != nil {
		return err
	}
	s.surveyUntil(ctx, (*rotation.Survey).HasOneSecret)
	return nil
}

// surveyUntil returns the first survey that is ready, or else the last.
func (s *Service) surveyUntil(ctx context.Context, ready func(*rotation.Survey) bool) *rotation.Survey {
	for deadline := time.Now().Add(surveyTimeout); ; tasks.Pause(ctx, surveyInterval) {
		if survey := s.cfg.Secrets.SurveyCredentials(ctx); ready(survey) || !time.Now().Before(deadline) || ctx.Err() != nil {
			return survey
		}
	}
}

// Authorities implements health.Servers.
func (all *Clients) Authorities() tlsconf.Authorities {
	if all.guard == nil {
		return tlsconf.Authorities{}
	}
	return all.guard.Authorities()
}

// ReportAuthorities implements health.Servers.
func (all *Clients) ReportAuthorities(r *quirev1.NodeCredentials) {
	if r.Authorities = all.Authorities().ID(); all.guard == nil {
		return
	}
	addrs := all.guard.StandbyClients()
	r.OldClients = uint32(len(addrs))
	for _, addr := range addrs[:min(len(addrs), rotation.MaxClientExamples)] {
		r.OldClientExamples = append(r.OldClientExamples, all.describeClient(addr))
	}
}

// describeClient returns a client's address, with its identity and its program's name if it has logged in.
func (all *Clients) describeClient(addr string) string {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, c := range all.open {
		if c.info.Address != addr {
			continue
		}
		c.mu.Lock()
		identity, program := c.identity, cmp.Or(c.name, c.library)
		c.mu.Unlock()
		if program != "" {
			addr += fmt.Sprintf(" (%q)", program)
		}
		if identity != "" {
			return identity + " at " + addr
		}
		break
	}
	return addr
}
