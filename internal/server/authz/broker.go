package authz

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/auth/quota"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// Broker wraps a [node.Broker] and a coordinator for one authenticated client, and authorizes every call. It
// deliberately embeds neither; see the package comment.
type Broker struct {
	g         *Guard
	b         *node.Broker
	coord     Coordinator
	principal *acl.Principal
	from      string
	meter     quota.Meter
}

// Principal returns the authenticated client.
func (l *Broker) Principal() *acl.Principal { return l.principal }

// Meter returns the client's quota meter. The servers use it to admit requests and count reads. Broker counts
// writes itself.
func (l *Broker) Meter() quota.Meter { return l.meter }

// sameAccess reports whether who has the same permissions and quota accounts in the snapshot in as this client.
func (l *Broker) sameAccess(who *acl.Principal, in *aclSnapshot) bool {
	return who.SameRights(l.principal) && slices.Equal(in.meter(who), l.meter)
}

// Authorize returns nil if the client has right on topic. A client with no permission at all on the topic gets
// the same error as for a missing topic. Denials are written to the audit log.
func (l *Broker) Authorize(right acl.Rights, topic string) error {
	if l.principal.Allows(right, topic) {
		return nil
	}
	err := l.resolveVisible(&topic)
	if err == nil {
		err = status.New(status.NotPermitted, "%s does not have permission to %s topic %q", l.principal.Name, right, topic)
	}
	return l.audit(right.String(), topic, err)
}

// authorizeAndResolve calls Authorize and replaces *topic with its name qualified by the client's tenant.
func (l *Broker) authorizeAndResolve(right acl.Rights, topic *string) error {
	err := l.Authorize(right, *topic)
	*topic = l.principal.Resolve(*topic)
	return err
}

// resolveVisible qualifies *topic with the client's tenant, and returns TopicNotFound if the client has no
// permission on it.
func (l *Broker) resolveVisible(topic *string) error {
	*topic = l.principal.Resolve(*topic)
	name, err := catalog.ParseName(*topic)
	if err == nil && !l.principal.CanSee(*topic) {
		err = status.New(status.TopicNotFound, "there is no topic %q", name.Short())
	}
	return err
}

// audit writes an action of the client to the audit log and returns err.
func (l *Broker) audit(action, about string, err error) error {
	l.g.audit.logEvent(Event{Who: l.principal.Name, From: l.from, Action: action, About: about}, err)
	return err
}

// redactCursorError replaces the message of a cursor error with a generic one, except for administrators. The
// original names the topic that issued the cursor, which the client may not be allowed to see.
func (l *Broker) redactCursorError(err error) error {
	if code := status.CodeOf(err); !l.principal.Admin && (code == status.CursorInvalid || code == status.CursorTopicGone) {
		return status.New(code, "%s", status.Lookup(code).Description())
	}
	return err
}

// requireAdmin returns an error unless the client is an administrator.
func (l *Broker) requireAdmin() error {
	if l.principal.Admin {
		return nil
	}
	return l.audit("administer", "", status.New(status.NotPermitted, "%s does not have permission for this cluster operation: the admin role is required", l.principal.Name))
}

func (l *Broker) Ready() error { return l.b.Ready() }
func (l *Broker) RequireFeatureLevel(level int, what string) error {
	return l.b.RequireFeatureLevel(level, what)
}
func (l *Broker) Lead(f func())                            { l.b.Lead(f) }
func (l *Broker) BatchWrites(f func())                     { l.b.BatchWrites(f) }
func (l *Broker) Brokers() (node.Brokers, <-chan struct{}) { return l.b.Brokers() }

func (l *Broker) Lookup(name string) (*topics.Topic, error) {
	if l.isAuditRead(name) {
		return openAuditTopic(l.g.running, l.b)
	}
	if err := l.resolveVisible(&name); err != nil {
		return nil, err
	}
	return l.b.Lookup(name)
}

func (l *Broker) Produce(req topics.ProduceRequest, done func(leader.Result, error)) {
	if err := l.authorizeAndResolve(acl.Write, &req.Topic); err != nil {
		done(leader.Result{}, err)
		return
	}
	if l.meter != nil {
		h, _ := batch.ParseHeader(req.Batch) // the broker rejects a malformed batch
		l.meter.CountWrite(int(min(h.Count, batch.MaxRecords)), len(req.Batch))
	}
	l.b.Produce(req, done)
}

func (l *Broker) WriteKey(w leader.KeyWrite, done func(kv.KeyResult, error)) {
	if err := l.authorizeAndResolve(acl.Write, &w.Topic); err != nil {
		done(kv.KeyResult{}, err)
		return
	}
	l.meter.CountWrite(1, len(w.Key)+len(w.Value))
	l.b.WriteKey(w, done)
}

func (l *Broker) TryReadKey(q kv.KeyRead) (kv.KeyValue, bool) {
	if !l.principal.Allows(acl.Read, q.Topic) {
		return kv.KeyValue{}, false // the fallback to ReadKey reports the error
	}
	q.Topic = l.principal.Resolve(q.Topic)
	return l.b.TryReadKey(q)
}

func (l *Broker) ReadKey(ctx context.Context, q kv.KeyRead) (kv.KeyValue, error) {
	if err := l.authorizeAndResolve(acl.Read, &q.Topic); err != nil {
		return kv.KeyValue{}, err
	}
	return l.b.ReadKey(ctx, q)
}

func (l *Broker) ScanKeys(ctx context.Context, q kv.KeyScan) (kv.KeyPage, error) {
	if err := l.authorizeAndResolve(acl.Read, &q.Topic); err != nil {
		return kv.KeyPage{}, err
	}
	return l.b.ScanKeys(ctx, q)
}

func (l *Broker) Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
	if err := l.authorizeAndResolve(acl.Read, &req.Topic); err != nil {
		return logreader.Delivery{}, err
	}
	if l.isAuditRead(req.Topic) {
		t, err := openAuditTopic(ctx, l.b)
		if err != nil {
			return logreader.Delivery{}, err
		}
		return t.Log().Fetch(ctx, req)
	}
	d, err := l.b.Fetch(ctx, req)
	return d, l.redactCursorError(err)
}

func (l *Broker) Subscribe(ctx context.Context, req logreader.SubscribeRequest) (*logreader.Subscription, error) {
	if err := l.authorizeAndResolve(acl.Read, &req.Topic); err != nil {
		return nil, err
	}
	if l.isAuditRead(req.Topic) {
		t, err := openAuditTopic(ctx, l.b)
		if err != nil {
			return nil, err
		}
		return t.Log().Subscribe(ctx, req)
	}
	s, err := l.b.Subscribe(ctx, req)
	return s, l.redactCursorError(err)
}

func (l *Broker) OpenProducer(topic, name string) (id batch.ProducerID, session uint64, err error) {
	if err := l.authorizeAndResolve(acl.Write, &topic); err != nil {
		return id, 0, err
	}
	return l.b.OpenProducer(topic, name)
}

func (l *Broker) CloseProducer(topic string, id batch.ProducerID, session uint64) error {
	if err := l.authorizeAndResolve(acl.Write, &topic); err != nil {
		return err
	}
	return l.b.CloseProducer(topic, id, session)
}

func (l *Broker) CreateTopic(ctx context.Context, name string, typ catalog.TopicType, settings map[string]string) (topics.TopicInfo, error) {
	if err := l.authorizeAndResolve(acl.Manage, &name); status.CodeOf(err) == status.TopicNotFound {
		return topics.TopicInfo{}, status.New(status.NotPermitted, "%s does not have permission to manage a topic with this name", l.principal.Name)
	} else if err != nil {
		return topics.TopicInfo{}, err
	}
	var t topics.TopicInfo
	err := l.meter.CreateTopic(ctx, func() (err error) {
		t, err = l.b.CreateTopic(ctx, name, typ, settings)
		return err
	})
	if status.CodeOf(err) == status.Quota {
		if _, missing := l.b.Lookup(name); missing == nil { // applications often create their topics on every start
			err = status.New(status.TopicExists, "topic %s already exists", name)
		}
	}
	return t, l.audit("create topic", name, err)
}

// ListTopics lists the topics that are visible to the client.
func (l *Broker) ListTopics(ctx context.Context, internal bool, after string, limit int) (list []topics.TopicInfo, more bool, err error) {
	if l.principal.Admin {
		return l.b.ListTopics(ctx, internal, after, limit)
	}
	var from catalog.Name
	if after != "" {
		if from, err = catalog.ParseName(l.principal.Resolve(after)); err != nil {
			return nil, false, err
		}
	}
	return l.b.ListTopicsOf(ctx, l.principal.Tenant, from, limit, func(n catalog.Name) bool { return !n.IsInternal() && l.principal.CanSee(n.Short()) })
}

func (l *Broker) DescribeTopic(ctx context.Context, name string) (topics.TopicDescription, error) {
	if err := l.resolveVisible(&name); err != nil {
		return topics.TopicDescription{}, err
	}
	d, err := l.b.DescribeTopic(ctx, name)
	l.redactHotKeys(&d)
	return d, err
}

// redactHotKeys removes the hot keys from d unless the client may read the topic.
func (l *Broker) redactHotKeys(d *topics.TopicDescription) {
	if l.principal.Allows(acl.Read, d.Name) {
		return
	}
	for i := range d.Ranges {
		d.Ranges[i].HotKey = nil
	}
}

func (l *Broker) AlterTopic(ctx context.Context, name string, changes map[string]string) (topics.TopicInfo, error) {
	if err := l.authorizeAndResolve(acl.Manage, &name); err != nil {
		return topics.TopicInfo{}, err
	}
	t, err := l.b.AlterTopic(ctx, name, changes)
	return t, l.audit("alter topic", name, err)
}

// manageTopic runs do if the client may manage the topic, and audits it as the action what.
func (l *Broker) manageTopic(ctx context.Context, what, name string, do func(context.Context, string) error) error {
	if err := l.authorizeAndResolve(acl.Manage, &name); err != nil {
		return err
	}
	return l.audit(what, name, do(ctx, name))
}

func (l *Broker) DeleteTopic(ctx context.Context, name string) error {
	return l.manageTopic(ctx, "delete topic", name, l.b.DeleteTopic)
}

func (l *Broker) SplitTopic(ctx context.Context, name string, key []byte) error {
	return l.manageTopic(ctx, "split topic", name, func(ctx context.Context, name string) error { return l.b.SplitTopic(ctx, name, key) })
}

func (l *Broker) MergeTopic(ctx context.Context, name string) error {
	return l.manageTopic(ctx, "merge topic", name, l.b.MergeTopic)
}

func (l *Broker) RestripeTopic(ctx context.Context, name string) error {
	return l.manageTopic(ctx, "reassign topic", name, l.b.RestripeTopic)
}

func (l *Broker) CompactTopic(ctx context.Context, name string) error {
	return l.manageTopic(ctx, "compact topic", name, l.b.CompactTopic)
}

func (l *Broker) ClusterStatus(ctx context.Context) (node.ClusterStatus, error) {
	if !l.principal.Monitor {
		if err := l.requireAdmin(); err != nil {
			return node.ClusterStatus{}, err
		}
	}
	return l.b.ClusterStatus(ctx)
}

// runAsAdmin runs do if the client is an administrator, and audits it as the action what.
func (l *Broker) runAsAdmin(ctx context.Context, what, name string, do func(context.Context, string) error) error {
	if err := l.requireAdmin(); err != nil {
		return err
	}
	return l.audit(what, name, do(ctx, name))
}

func (l *Broker) RemoveNode(ctx context.Context, name string) error {
	return l.runAsAdmin(ctx, "remove node", name, l.b.RemoveNode)
}

func (l *Broker) ForceRemoveNode(ctx context.Context, name string) error {
	return l.runAsAdmin(ctx, "remove node and lose", name, l.b.ForceRemoveNode)
}

func (l *Broker) DrainNode(ctx context.Context, name string, drain bool) error {
	return l.runAsAdmin(ctx, map[bool]string{true: "drain node", false: "undrain node"}[drain], name, func(ctx context.Context, name string) error { return l.b.DrainNode(ctx, name, drain) })
}

func (l *Broker) Rebalance(ctx context.Context, begin bool) error {
	return l.runAsAdmin(ctx, "rebalance", "", func(ctx context.Context, _ string) error { return l.b.Rebalance(ctx, begin) })
}

func (l *Broker) GrowVnodes(ctx context.Context, to int) error {
	return l.runAsAdmin(ctx, "grow vnodes", strconv.Itoa(to), func(ctx context.Context, _ string) error { return l.b.GrowVnodes(ctx, to) })
}

func (l *Broker) SplitVnode(ctx context.Context, number int) error {
	return l.runAsAdmin(ctx, "split vnode", strconv.Itoa(number), func(ctx context.Context, _ string) error { return l.b.SplitVnode(ctx, number) })
}

func (l *Broker) BackupCatalog(ctx context.Context, q *quirev1.BackupCatalogRequest) (*quirev1.BackupCatalogResponse, error) {
	if err := l.requireBackupRole(); err != nil {
		return nil, err
	}
	if q.After == "" { // audit only the first page
		_ = l.audit("back up", q.Topic, nil)
	}
	return l.b.BackupCatalog(ctx, q)
}

func (l *Broker) BackupRecords(ctx context.Context, q *quirev1.BackupRecordsRequest) (*quirev1.BackupRecordsResponse, error) {
	if err := l.requireBackupRole(); err != nil {
		return nil, err
	}
	return l.b.BackupRecords(ctx, q)
}

func (l *Broker) Access(ctx context.Context, q *quirev1.AccessRequest) (*quirev1.AccessResponse, error) {
	m, err := l.g.HandleAccess(ctx, l.principal, q)
	switch {
	case status.CodeOf(err) == status.NotPermitted:
		return m, l.audit("administer access", q.Name, err)
	case q.Action == quirev1.AccessRequest_ACTION_EXPORT && q.Name == "":
		return m, l.audit("back up access", "", err)
	case auditAction(q) != "":
		return m, l.audit(auditAction(q), strings.TrimSpace(q.Name+" "+q.Token), err)
	}
	return m, err
}

// Handle authorizes a group or queue request and passes it to the coordinator. Consuming, inspecting and
// handling dead letters require acl.Share. Altering, resetting and deleting require acl.Manage.
func (l *Broker) Handle(ctx context.Context, t wire.Type, m wire.Message) (wire.Message, error) {
	right := acl.Manage
	switch m.(type) {
	case *quirev1.ClaimRequest, *quirev1.SettleRequest, *quirev1.SyncGroupRequest, *quirev1.ListReadersRequest,
		*quirev1.DescribeQueueRequest, *quirev1.DescribeGroupRequest, *quirev1.ListDeadLettersRequest, *quirev1.SettleDeadLettersRequest:
		right = acl.Share
	}
	about, ok := m.(interface{ GetTopic() string })
	if !ok {
		return nil, l.requireAdmin()
	}
	if err := l.Authorize(right, about.GetTopic()); err != nil {
		return nil, err
	}
	l.resolveIn(m, about.GetTopic())
	answer, err := l.coord.Handle(ctx, t, m)
	if right == acl.Manage {
		_ = l.audit(actionOf(t), about.GetTopic(), err)
	}
	return answer, l.redactCursorError(err)
}

// Begin is the non-blocking fast path for claims and acks. It returns nil for an unauthorized client, so that
// Handle reports the error.
func (l *Broker) Begin(m wire.Message) *wire.PendingResponse {
	about, ok := m.(interface{ GetTopic() string })
	if !ok || !l.principal.Allows(acl.Share, about.GetTopic()) {
		return nil
	}
	if l.principal.Resolve(about.GetTopic()) != about.GetTopic() {
		m = proto.Clone(m).(wire.Message) // the caller may still pass the original to Handle
		l.resolveIn(m, about.GetTopic())
	}
	return l.coord.Begin(m)
}

// resolveIn qualifies the topic field of m with the client's tenant.
func (l *Broker) resolveIn(m wire.Message, topic string) {
	if name := l.principal.Resolve(topic); name != topic {
		fields := m.ProtoReflect()
		fields.Set(fields.Descriptor().Fields().ByName("topic"), protoreflect.ValueOfString(name))
	}
}

// actionOf returns the audit action of a request that changes a group or queue.
func actionOf(t wire.Type) string {
	switch t {
	case wire.TypeAlterQueueRequest:
		return "alter queue"
	case wire.TypeResetGroupRequest:
		return "reset group"
	}
	return "delete group or queue"
}
