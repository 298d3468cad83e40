package api

import (
	"context"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// viewPermission returns the permission that the client needs to inspect the groups and queues of a topic. Reading is
// enough, but not through a read token or on another tenant's topic: those grant access to records, and the groups and
// queues reveal the applications of the topic's owner. Config.ViewNeedsShare extends that to all clients.
func (s *Session) viewPermission(topic string) Permission {
	if s.login.Scope == nil && s.who.Owns(topic) && !s.service.cfg.ViewNeedsShare {
		return MayRead
	}
	return MayShare
}

// resolveView is like resolve for a request that only inspects groups or queues. It does not list the connection as
// using the topic.
func (s *Session) resolveView(topic *string) error {
	err := s.check(s.viewPermission(*topic), *topic, "")
	*topic = s.who.Resolve(*topic)
	return err
}

// inspect authorizes a request that inspects groups or queues, and forwards it to its coordinator. It charges no quota.
// topic must point to the topic field of req, which is replaced with the resolved name.
func inspect[R wire.Message](ctx context.Context, s *Session, req wire.Message, topic *string) (res R, err error) {
	if err := s.resolveView(topic); err != nil {
		return res, err
	}
	return coordinate[R](ctx, s, req)
}

// inspectRecords is like inspect for a response that contains records. It charges them to the client's read quota.
func inspectRecords[R wire.Message](ctx context.Context, s *Session, req wire.Message, topic *string) (res R, err error) {
	if err := s.resolveView(topic); err != nil {
		return res, err
	}
	if err := s.admit(ctx, Read); err != nil {
		return res, err
	}
	if res, err = coordinate[R](ctx, s, req); err == nil && s.HasQuota() {
		s.meter.CountRead(res.SizeVT())
	}
	return res, err
}

// ListReaderLag returns a page of the groups and queues that the client may view, with their lag. A listing of all
// topics is never refused. It omits the topics on which the client lacks the permission.
func (a Admin) ListReaderLag(ctx context.Context, req *quirev1.ListReaderLagRequest) (*quirev1.ListReaderLagResponse, error) {
	res, _, err := a.FindReaders(ctx, req)
	return res, err
}

// FindReaders is like ListReaderLag, and also reports whether the client's permissions may have kept groups or queues
// off the page.
//
// A monitor sees every group and queue in the metrics, so it learns whether any were omitted. For other clients the
// result depends only on their own rules, and so reveals nothing about hidden topics or other tenants.
func (a Admin) FindReaders(ctx context.Context, req *quirev1.ListReaderLagRequest) (res *quirev1.ListReaderLagResponse, partial bool, err error) {
	s := a.s
	if req.Topic != "" {
		if err := s.resolveView(&req.Topic); err != nil {
			return nil, false, err
		}
	}
	res, err = s.backend.Coordinator.ListReaderLag(ctx, req, func(topic string) bool {
		allowed := s.mayViewListed(topic)
		partial = partial || !allowed
		return allowed
	})
	if !s.hasRole(MayMonitor) {
		right := acl.Read
		if s.service.cfg.ViewNeedsShare {
			right = acl.Share
		}
		partial = req.Topic == "" && !s.who.AllowsWholeTenant(right)
	}
	return res, partial, err
}

// mayViewListed reports whether the client may view the groups and queues of a topic that appears in a broker's listing.
func (s *Session) mayViewListed(topic string) bool {
	topic = qualified(topic)
	return s.allows(s.viewPermission(topic), topic)
}

// qualified returns the full name of a topic that appears in a broker's listing. If such a name has no tenant, it belongs to the
// default tenant, whereas a name in a request would belong to the client's tenant.
func qualified(listed string) string {
	if name, err := catalog.ParseName(listed); err == nil {
		return name.String()
	}
	return listed
}
