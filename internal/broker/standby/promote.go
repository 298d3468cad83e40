package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

const (
	// sourceTimeout is how long a promotion waits for a small request, and retryTimeout how long if the source has just failed one.
	sourceTimeout = 3 * time.Second
	retryTimeout  = time.Second
	// stallTimeout ends the last round if no data arrives.
	stallTimeout = 5 * time.Second
	// maxRetentionLag is the lag up to which retention by age stays on. A busy topic always has a segment that is about to expire.
	maxRetentionLag = time.Hour
)

var errSilent = status.New(status.Unavailable, "the source did not respond in time")

// PromoteOptions holds the operator's choices for a promotion.
type PromoteOptions struct {
	// AcceptLoss promotes even if the primary may have later writes.
	AcceptLoss bool
	// Drill writes nothing to the source. It needs no AcceptLoss, because the primary continues.
	Drill bool
	// WithoutKey promotes without the backup key, although the manifest has encrypted secrets.
	WithoutKey bool
}

// Result describes a completed promotion.
type Result struct {
	Status
	// Restored is nil if the directory had been promoted before.
	Restored *archive.Restored
	// Warnings lists the steps that failed without preventing the promotion, and the risks that remain.
	Warnings []string
}

// promotion holds the state of one call to Promote.
type promotion struct {
	*Follower
	PromoteOptions
	timeout  time.Duration
	warnings []string
}

// Promote turns a standby into the data directory of a new cluster. It returns condition_failed if writes may be lost and the options
// do not allow that. Calling it again completes an interrupted promotion.
func Promote(ctx context.Context, cfg Config, o PromoteOptions) (_ Result, err error) {
	if _, err := ReadStatus(cfg.FS, cfg.Dir); err != nil {
		return Result{}, err
	}
	f, err := open(ctx, cfg)
	if err != nil {
		return Result{}, err
	}
	defer func() { err = cmp.Or(err, f.Close()) }()
	f.cfg.Partial = f.state.Partial
	f.share()
	p := &promotion{Follower: f, PromoteOptions: o, timeout: sourceTimeout}
	restored, err := p.run(ctx)
	if err != nil {
		return Result{}, err
	}
	return Result{f.state, restored, p.warnings}, f.mirror.Discard(ctx)
}

func (p *promotion) run(ctx context.Context) (*archive.Restored, error) {
	s := &p.state
	switch {
	case s.Phase != Following && s.Drill != p.Drill:
		return nil, status.New(status.InvalidArgument, "the promotion of %s began with --drill=%t, which cannot be changed", p.cfg.Dir, s.Drill)
	case s.Phase == Promoted:
		return nil, p.checkMarker(ctx)
	case s.Phase == Promoting:
		if err := p.checkMarker(ctx); err != nil {
			return nil, err
		}
	default:
		if err := p.decide(ctx); err != nil {
			return nil, err
		}
	}
	if err := p.checkRestorable(); err != nil {
		return nil, err
	}
	done, err := p.mirror.Finish(ctx, archive.Takeover{
		Manifest: s.Manifest, Drill: s.Drill, Source: s.Source, Lossless: s.Lossless && s.Fenced, KeepRetention: p.lag() < maxRetentionLag,
	})
	if err != nil {
		return nil, err
	}
	return &done, p.enter(Promoted)
}

// decide chooses the manifest and enters Promoting, or refuses the promotion.
//
// A primary that resumes writing first stores a manifest that is not final, and then looks for the marker. The standby first stores
// the marker, and then looks for a newer manifest. So at least one of them notices the other. The standby also looks beforehand,
// because even a marker that is withdrawn at once can stop a healthy primary.
func (p *promotion) decide(ctx context.Context) error {
	if err := p.mirror.Recover(); err != nil {
		return err
	}
	s := &p.state
	risk := p.lastRound(ctx)
	err := p.permit(ctx, risk)
	if err == nil && !p.Drill && s.Owner != "" {
		if risk, err = p.claim(ctx, risk); err == nil {
			err = p.permit(ctx, risk)
		}
	}
	if err != nil {
		return errors.Join(err, p.withdraw(ctx))
	}
	p.warnOfLoss(risk)
	if s.ShareBucket && !p.Drill {
		if err := p.request(ctx, func(ctx context.Context) error { return p.mirror.MarkInherited(ctx, p.cfg.Source.Bucket) }); err != nil {
			p.warn("the old primary may delete tiered segments that this cluster needs, so keep it stopped", err)
		}
	}
	s.Lossless, s.Drill, s.Error = risk == nil, p.Drill, ""
	p.pending.Store(0)
	return p.enter(Promoting)
}

// warnOfLoss adds the warnings about writes that may be lost. risk is the cause, or nil if none is known.
func (p *promotion) warnOfLoss(risk error) {
	if risk != nil && !errors.Is(risk, errNotFinal) {
		p.warn("the source may have newer data", risk)
	}
	if p.state.Damaged {
		p.warnings = append(p.warnings, "the copy has damage that could not be repaired from the source: run `quire doctor` before `quire serve`")
	}
	switch _, stored := p.mirror.Stored(); {
	case p.Drill:
	case risk == nil && p.state.Owner == "":
		p.warnings = append(p.warnings, "backups cannot show that the primary has stayed read-only since the final one: "+
			"if it has not, its later writes are lost")
	case risk != nil && slices.ContainsFunc(slices.Collect(stored.After(catalog.Name{})), (*catalog.Topic).Partitioned):
		p.warnings = append(p.warnings, "lost Kafka offsets are issued again: rewind the consumers that take no offsets from a group, "+
			"or they may skip records; see docs/operate/standby.md")
	}
}

var errNotFinal = errors.New("the primary was not read-only at its newest manifest")

// lastRound catches up for as long as data arrives. It returns why writes may be lost, or nil.
func (p *promotion) lastRound(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(sourceTimeout, cancel)
	defer stalled.Stop()
	p.current, p.onProgress = "", func() { stalled.Reset(stallTimeout) }
	from, err := p.list(ctx)
	if err == nil {
		p.onProgress()
		err = p.catchUp(ctx, from)
	}
	if err == nil {
		err = p.checkSameOwner(ctx, from)
	}
	switch stored, _ := p.mirror.Stored(); {
	case errors.Is(err, context.Canceled):
		p.timeout = retryTimeout
		return errSilent
	case err == nil && !p.state.Final:
		return errNotFinal
	case err == nil && (stored.Partial() || len(stored.Without) > 0):
		return errors.New("the newest manifest does not have all topics")
	}
	return err
}

// permit returns an error unless the stored manifest may be promoted. risk is why that may lose writes, or nil.
func (p *promotion) permit(ctx context.Context, risk error) error {
	if p.state.Manifest == "" && ctx.Err() == nil {
		return status.New(status.InvalidArgument, "%s cannot be promoted, because its first copy is incomplete: %s", p.cfg.Dir, cause(risk))
	}
	if err := cmp.Or(ctx.Err(), p.checkRestorable()); err != nil || risk == nil || p.AcceptLoss || p.Drill {
		return err
	}
	return status.New(status.ConditionFailed, "not promoted, because writes after %s (%v ago) may be lost: %s; "+
		"run `quire cluster read-only on` on the primary and try again, or add --accept-loss",
		p.state.RecoveryPoint.UTC().Format(time.RFC3339), p.lag().Round(time.Second), cause(risk))
}

// checkRestorable fails if the backup key is wrong or was forgotten. Unlike a restore, a promotion cannot be repeated with the key.
func (p *promotion) checkRestorable() error {
	a, _ := p.mirror.Stored()
	switch {
	case a == nil:
		return status.New(status.DataCorrupt, "%s has lost its manifest: follow into an empty directory", p.cfg.Dir)
	case p.cfg.Key == nil && a.Access.KeyID() != "" && !p.WithoutKey:
		return status.New(status.InvalidArgument,
			"the tokens and the certificate authority need backup key %s: add --key-file FILE, or give them up with --without-key", a.Access.KeyID())
	}
	return p.mirror.CheckKey(a)
}

// claim writes the marker, and returns the risk of losing writes from then on.
func (p *promotion) claim(ctx context.Context, before error) (risk, err error) {
	s := &p.state
	s.Claim = cmp.Or(s.Claim, ident.NewIncarnation().String())
	if err := p.enter(Claiming); err != nil {
		return nil, err
	}
	err = p.withMarker(ctx, p.writeMarker)
	switch s.Fenced = err == nil; {
	case status.CodeOf(err) == status.ConditionFailed:
		return nil, err
	case err != nil:
		p.warn("cannot write the promotion's marker", err)
		return cmp.Or(before, fmt.Errorf("cannot write the promotion's marker: %w", err)), nil
	case before != nil:
		return before, nil
	}
	return p.lastRound(ctx), nil
}

func (p *promotion) writeMarker(ctx context.Context, owner, by ident.Incarnation) error {
	return archive.WritePromotion(ctx, p.cfg.Source.Bucket, owner, archive.Promotion{By: by, Manifest: p.state.Manifest, At: p.cfg.Clock()})
}

// checkMarker precedes the repetition of a decided promotion. It fails if the primary has since been forced to continue. With
// AcceptLoss, it writes the marker if the first attempt could not.
func (p *promotion) checkMarker(ctx context.Context) error {
	s := &p.state
	if s.Claim == "" || s.Drill || !s.Fenced && !p.AcceptLoss {
		return nil
	}
	err := p.withMarker(ctx, func(ctx context.Context, owner, by ident.Incarnation) error {
		if !s.Fenced {
			return p.writeMarker(ctx, owner, by)
		}
		marker, _, err := archive.ReadPromotion(ctx, p.cfg.Source.Bucket, owner)
		if err != nil || marker.By == by {
			return err
		}
		return status.New(status.ConditionFailed, "the marker of an earlier promotion of %s has been removed, so the directory lacks any "+
			"writes of the primary after %s: to switch over again, follow into an empty directory", p.cfg.Dir, s.RecoveryPoint.UTC().Format(time.RFC3339))
	})
	switch {
	case status.CodeOf(err) == status.ConditionFailed:
		return err
	case err != nil:
		p.warn("cannot reach the promotion's marker", err)
		return nil
	}
	s.Fenced = true
	return p.enter(s.Phase)
}

// withdraw removes the marker of a refused promotion, if there may be one.
func (p *promotion) withdraw(ctx context.Context) error {
	if p.state.Phase == Claiming {
		err := p.withMarker(context.WithoutCancel(ctx), func(ctx context.Context, owner, by ident.Incarnation) error {
			return archive.WithdrawPromotion(ctx, p.cfg.Source.Bucket, owner, by)
		})
		if err != nil {
			return fmt.Errorf("the promotion's marker may remain in the source, so run the command again: %s", cause(err))
		}
	}
	p.state.Claim, p.state.Fenced = "", false
	return p.enter(Following)
}

func (p *promotion) withMarker(ctx context.Context, f func(ctx context.Context, owner, by ident.Incarnation) error) error {
	owner, badOwner := archive.ParseOwner(p.state.Owner)
	by, badClaim := archive.ParseOwner(p.state.Claim)
	if err := cmp.Or(badOwner, badClaim); err != nil {
		return err
	}
	return p.request(ctx, func(ctx context.Context) error { return f(ctx, owner, by) })
}

// request calls f, which uses the bucket, with a timeout.
func (p *promotion) request(ctx context.Context, f func(context.Context) error) error {
	if p.cfg.Source.Bucket == nil {
		return errNoSource
	}
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	if err := f(ctx); !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return errSilent
}

// enter stores a new phase, even on a full disk.
func (p *promotion) enter(phase Phase) error {
	p.state.Phase = phase
	err := p.save()
	if status.CodeOf(err) == status.DiskFull && p.cfg.FS.Remove(p.cfg.FS.PathJoin(p.cfg.Dir, storage.StandbyDir, spareFile)) == nil {
		return p.save()
	}
	return err
}

func (p *promotion) warn(what string, err error) {
	p.warnings = append(p.warnings, what+": "+cause(err))
}
