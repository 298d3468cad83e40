package client

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// RotationStep is a step in replacing the cluster secret or the certificate authority (CA).
type RotationStep int

// The steps. A step that comes too early fails with status.ConditionFailed, and changes nothing.
const (
	// RetireSecret makes all nodes reject the old cluster secret, once all have the new one in their files.
	RetireSecret = RotationStep(quirev1.RotationRequest_STEP_RETIRE_SECRET)
	// StartCA adds a new CA beside the old one.
	StartCA = RotationStep(quirev1.RotationRequest_STEP_START_CA)
	// SwitchCA makes the new CA the default. Clients with the old pin keep working.
	SwitchCA = RotationStep(quirev1.RotationRequest_STEP_SWITCH_CA)
	// FinishCA withdraws the old CA.
	FinishCA = RotationStep(quirev1.RotationRequest_STEP_FINISH_CA)
	// UndoCA takes back SwitchCA or, if that has not been done, StartCA.
	UndoCA = RotationStep(quirev1.RotationRequest_STEP_UNDO_CA)
)

// RotateOptions configures [Admin.Rotate].
type RotateOptions struct {
	// Force lets RetireSecret ignore a minority of nodes that are down, StartCA ignore an old secret that is still
	// accepted, and FinishCA and UndoCA disconnect the other clients that rely on the dropped CA.
	Force bool
	// KeyPair is the certificate and the private key of the CA for StartCA, in PEM format. By default the cluster
	// generates them.
	KeyPair []byte
}

// Rotation is the state of the cluster secret and of the CA. The advice says what to do next. SecretStage and the
// advice are empty without the monitor or admin role.
type Rotation struct {
	// SecretStage is stable, distributing, ready or retired.
	SecretStage, SecretAdvice string
	// CAStage is stable, started or switched.
	CAStage, CAAdvice string
	// Pin is the pin of the CA, and NextPin that of its successor while it is being replaced.
	Pin, NextPin string
}

// Rotation returns the state of the cluster secret and of the CA.
func (a *Admin) Rotation(ctx context.Context) (Rotation, error) {
	m, err := a.rotate(ctx, &quirev1.RotationRequest{}, "describing the cluster's secret and CA")
	return rotationOf(m), err
}

// Rotate performs a step, and returns the state after it. It needs the admin role.
func (a *Admin) Rotate(ctx context.Context, step RotationStep, opts RotateOptions) (Rotation, error) {
	req := &quirev1.RotationRequest{Step: quirev1.RotationRequest_Step(step), Force: opts.Force, Keypair: opts.KeyPair}
	m, err := a.rotate(ctx, req, "replacing the cluster's secret or CA")
	return rotationOf(m), err
}

func (a *Admin) rotate(ctx context.Context, req *quirev1.RotationRequest, doing string) (*quirev1.RotationStatus, error) {
	resp := new(quirev1.AccessResponse)
	err := a.c.request(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_ROTATE, Rotation: req}, resp, doing)
	return resp.Rotation, err
}

func rotationOf(m *quirev1.RotationStatus) Rotation {
	return Rotation{
		SecretStage: m.GetSecretStage(), SecretAdvice: m.GetSecretAdvice(), CAStage: m.GetCaStage(), CAAdvice: m.GetCaAdvice(),
		Pin: m.GetPin(), NextPin: m.GetNextPin(),
	}
}
