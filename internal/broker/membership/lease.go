package membership

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/liveness"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// renewEvery is the interval between lease renewals. A lease lasts one second.
const renewEvery = 300 * time.Millisecond

// renew periodically asks every other store to renew this process's read leases, for all ranges in one message
// (R9). The message also carries this node's clock, health report, write progress and load, and whether it declines leaders.
func (c *Cluster) renew() {
	c.tickClock()
	ticker := time.NewTicker(renewEvery)
	defer ticker.Stop()
	for {
		select {
		case <-c.Context.Done():
			return
		case <-ticker.C:
		case <-c.renewNow:
		}
		c.sendRenewals()
	}
}

func (c *Cluster) sendRenewals() {
	c.tickClock()
	clock, clusterTime := c.Clock.report()
	leases, full, reserve := c.replicas.Leases(), c.Store.Full(), int64(0)
	if full {
		reserve = c.Store.Reserve()
	}
	c.Members.full.set(c.Owner.Store, full, reserve)
	nodes, verdict := c.Nodes(), c.monitor.verdictToRelay()
	report := c.monitor.examine(nodes)
	c.monitor.record(c.Owner.Store, report, nil)
	outbound, inbound := storesToPB(report.Failed.Outbound), storesToPB(report.Failed.Inbound)
	for _, n := range nodes {
		if n.Store == c.Owner.Store || n.Lost {
			continue
		}
		r := leases.Renewal(c.replicas.Now(), n.Store)
		c.notify(n.Store, rpc.TypeRenewal, &peerpb.Renewal{
			Sent: int64(r.Sent), Dropped: exceptionsToPB(r.Dropped), ClockUs: int64(clock), ClusterTimeUs: int64(clusterTime), DiskFull: full,
			ReserveBytes: reserve, Written: c.Store.Written(), Load: c.Members.Load(c.Owner.Store), KeyMemoryLow: c.Members.keyMemory.here(),
			DiskStalled: report.DiskStalled, FailedOutbound: outbound, FailedInbound: inbound, Excluded: faultToPB(verdict.Exclusion(n.Store)),
			Declining: c.Members.reportsDeclining(),
		})
	}
}

// lease handles a lease message: it responds to a renewal request, or records a grant.
func (c *Cluster) lease(from peer.Remote, m *peer.Message) error {
	leases, now := c.replicas.Leases(), c.replicas.Now()
	other := catalog.Owner{Store: from.Store, Process: from.Process}
	if m.Type == rpc.TypeGrant {
		var g peerpb.Grant
		if err := g.UnmarshalVT(m.Body); err != nil {
			return err
		}
		leases.Granted(now, quorum.LeaseGrant{
			Holder: c.Owner, Grantor: other, Sent: quorum.Instant(g.Sent), Except: exceptionsFromPB(g.Except),
		})
		return nil
	}
	var r peerpb.Renewal
	if err := r.UnmarshalVT(m.Body); err != nil {
		return err
	}
	c.Members.full.set(from.Store, r.DiskFull, r.ReserveBytes)
	report := liveness.Report{DiskStalled: r.DiskStalled, Failed: linksFromPB(r.FailedOutbound, r.FailedInbound)}
	c.monitor.record(from.Store, report, faultFromPB(r.Excluded))
	c.Members.keyMemory.set(from.Store, r.KeyMemoryLow)
	c.Members.lifecycle.setDeclining(from.Store, r.Declining)
	c.Members.loads.set(from.Store, storeLoad{r.Load, time.Now()})
	c.progress.observe(from.Store, from.Process, r.Written)
	if r.ClockUs != 0 {
		c.Clock.observe(from.Store, ident.Timestamp(r.ClockUs), ident.Timestamp(r.ClusterTimeUs))
	}
	g, ok := leases.Grant(now, quorum.Renewal{Holder: other, Sent: quorum.Instant(r.Sent), Dropped: exceptionsFromPB(r.Dropped)})
	if ok {
		c.notify(from.Store, rpc.TypeGrant, &peerpb.Grant{Sent: int64(g.Sent), Except: exceptionsToPB(g.Except)})
	}
	return nil
}

func exceptionsToPB(list []quorum.Exception) (out []*peerpb.Exception) {
	for _, e := range list {
		out = append(out, &peerpb.Exception{Range: uint64(e.Range), Epoch: uint64(e.Epoch)})
	}
	return out
}

func exceptionsFromPB(list []*peerpb.Exception) (out []quorum.Exception) {
	for _, e := range list {
		out = append(out, quorum.Exception{Range: ident.RangeID(e.Range), Epoch: ident.Epoch(e.Epoch)})
	}
	return out
}
