package api

import (
	"context"
	"strings"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// Admin manages topics, nodes, identities and backups. The Operations table lists the permission that each
// request requires.
type Admin struct{ s *Session }

// Admin returns the session's administrative operations.
func (s *Session) Admin() Admin { return Admin{s} }

// perform checks the client's permission for op, runs the callback, and audits the outcome if op changes
// anything. If *target is a topic name, it is first qualified with the client's tenant.
func (s *Session) perform(op *Operation, target *string, do func() error) (err error) {
	if op.Permission.OnTopic() {
		err = s.resolve(op.Permission, target)
	} else {
		err = s.Authorize(op.Permission, *target)
	}
	if err != nil {
		return err
	}
	if err = do(); op.Audit == "" {
		return err
	}
	return s.login.Audit(op.Audit, *target, err)
}

// CreateTopic creates a topic within the client's quota.
func (a Admin) CreateTopic(ctx context.Context, name string, typ TopicType, settings map[string]string) (TopicInfo, error) {
	return a.createTopic(ctx, name, func(name string) (TopicInfo, error) { return a.s.backend.Tenants.CreateTopic(ctx, name, typ, settings) })
}

// CreateRestoredTopic is like CreateTopic for a topic that will receive the data of a backup.
func (a Admin) CreateRestoredTopic(ctx context.Context, name string, typ TopicType, settings map[string]string, starts catalog.PartitionStarts) (TopicInfo, error) {
	return a.createTopic(ctx, name, func(name string) (TopicInfo, error) {
		return a.s.backend.Tenants.CreateRestoredTopic(ctx, name, typ, settings, starts)
	})
}

// createTopic checks the permission and the quota, and calls create with the topic's resolved name.
func (a Admin) createTopic(ctx context.Context, name string, create func(name string) (TopicInfo, error)) (t TopicInfo, err error) {
	s := a.s
	err = s.perform(CreateTopic, &name, func() error {
		err := s.meter.CreateTopic(ctx, func() (err error) {
			t, err = create(name)
			return err
		})
		if status.CodeOf(err) == status.Quota {
			// If the topic exists, report that instead of the quota error. Applications often create their topics
			// on every start.
			if _, missing := s.backend.Reader.Topic(name); missing == nil {
				return status.New(status.TopicExists, "topic %s already exists", name)
			}
		}
		return err
	})
	if status.CodeOf(err) == status.TopicNotFound && !s.who.CanSee(name) { // "not found" would be misleading for a create request
		err = status.New(status.NotPermitted, "%s does not have permission to manage a topic with this name", s.who.Name)
	}
	return t, err
}

// DescribeTopic returns a topic with its ranges. The list of most frequently used keys reveals record data, so
// it is included only if the client may read the topic.
func (a Admin) DescribeTopic(ctx context.Context, name string) (d TopicDescription, err error) {
	err = a.s.perform(DescribeTopic, &name, func() (err error) {
		d, err = a.s.backend.Health.DescribeTopic(ctx, name)
		return err
	})
	a.s.login.RedactHotKeys(name, &d)
	return d, err
}

// ListTopics returns up to limit of the topics that the client can see, starting after the given name, and reports
// whether there are more. Only administrators see internal topics.
func (a Admin) ListTopics(ctx context.Context, internal bool, after string, limit int) (list []TopicInfo, more bool, err error) {
	who := a.s.who
	if who.Admin {
		return a.s.backend.Tenants.ListTopics(ctx, internal, after, limit)
	}
	var from catalog.Name
	if after != "" {
		if from, err = catalog.ParseName(who.Resolve(after)); err != nil {
			return nil, false, err
		}
	}
	return a.s.backend.Tenants.ListTopicsOf(ctx, who.Tenant, from, limit, func(n catalog.Name) bool { return !n.IsInternal() && who.CanSee(n.Short()) })
}

// InNamespace reports whether a listed topic belongs to scope, which is TENANT/NAMESPACE/, or empty for all.
func InNamespace(t *TopicInfo, scope string) bool {
	full, err := catalog.ParseName(t.Name)
	return err == nil && strings.HasPrefix(full.String(), scope)
}

// ClusterStatus reports the state of all nodes and topics.
func (a Admin) ClusterStatus(ctx context.Context) (ClusterStatus, error) {
	if err := a.s.Authorize(DescribeCluster.Permission, ""); err != nil {
		return ClusterStatus{}, err
	}
	quotas := make(chan []*quirev1.Problem, 1)
	go func() { quotas <- quotaProblems(a.s.service.cfg.Guard.FullQuotas(ctx)) }()
	s, err := a.s.backend.Health.ClusterStatus(ctx)
	s.QuotaProblems = <-quotas
	return s, err
}

// BackupCatalog returns a page of topic metadata. Only the first page is audited.
func (a Admin) BackupCatalog(ctx context.Context, q *quirev1.BackupCatalogRequest) (*quirev1.BackupCatalogResponse, error) {
	if err := a.s.Authorize(BackUpCatalog.Permission, ""); err != nil {
		return nil, err
	}
	if q.After == "" {
		_ = a.s.login.Audit(BackUpCatalog.Audit, q.Topic, nil)
	}
	return a.s.backups().BackupCatalog(ctx, q)
}

// Access manages identities, roles, tenants and quotas. The required permission depends on which of them is
// changed, so package authz checks it while applying the change.
func (a Admin) Access(ctx context.Context, q *quirev1.AccessRequest) (*quirev1.AccessResponse, error) {
	if q.Action == quirev1.AccessRequest_ACTION_ROTATE {
		return a.rotate(ctx, q.Rotation)
	}
	return a.s.login.Access(ctx, q)
}
