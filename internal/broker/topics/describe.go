package topics

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// describeRanges returns the operator's view of the topic's ranges, including those that were split or merged.
func (t *Topic) describeRanges() []RangeDescription {
	info := t.Info()
	list := make([]RangeDescription, 0, len(info.Ranges))
	names := map[ident.StoreID]string{}
	for _, n := range t.b.Nodes() {
		names[n.Store] = n.Name
	}
	created, partitions := creationTimes(info), partitionNumbers(info)
	for _, cr := range info.Ranges {
		d := t.describeRange(cr)
		d.Created, d.Origin, d.Partition = created[cr.ID], originOf(info, cr), partitions[cr.ID]
		if cr.Sealed() {
			d.Ended = created[cr.Children[0]]
		} else {
			d.Leader = names[cr.Owner.Store]
		}
		list = append(list, d)
	}
	return list
}

// partitionNumbers returns the partition of each range that belongs to one.
func partitionNumbers(info *catalog.Topic) map[ident.RangeID]*uint32 {
	if !info.Partitioned() {
		return nil
	}
	numbers := map[ident.RangeID]*uint32{}
	for i, active := range info.Partitions() {
		for _, cr := range info.Chain(active) {
			numbers[cr.ID] = new(uint32(i))
		}
	}
	return numbers
}

// creationTimes estimates when each range was created. The catalog does not record the time of a split or merge, so
// it uses the last append to the parents.
func creationTimes(info *catalog.Topic) map[ident.RangeID]ident.Timestamp {
	created := make(map[ident.RangeID]ident.Timestamp, len(info.Ranges))
	for _, cr := range info.Ranges {
		created[cr.ID] = max(created[cr.ID], info.Created)
		for _, id := range cr.Children {
			created[id] = max(created[id], created[cr.ID], cr.LastTime)
		}
	}
	return created
}

// originOf returns how a range came to exist: "split", "load-split", "merge" or "created".
func originOf(info *catalog.Topic, cr *catalog.Range) string {
	if len(cr.Parents) == 0 {
		return "created"
	}
	parent, _ := info.Range(cr.Parents[0])
	if len(parent.Children) == 1 {
		return "merge"
	}
	if upper, ok := info.Range(parent.Children[1]); ok && upper.ByLoad {
		return "load-split"
	}
	return "split"
}

// readableRecords counts the user records of a range that readers can see, up to the known high watermark.
func (t *Topic) readableRecords(cr *catalog.Range) uint64 {
	end := t.log.Segments().Committed(cr).Users()
	return end - min(end, cr.First().UserBefore)
}

func (t *Topic) describeRange(cr *catalog.Range) RangeDescription {
	d := RangeDescription{
		ID: cr.ID, First: cr.KeyRange.First, Last: cr.KeyRange.Last, Epoch: cr.Epoch,
		Start: cr.First().Offset, End: t.log.Segments().Committed(cr).Offset, Parents: cr.Parents, Children: cr.Children,
		ByLoad: cr.ByLoad, Records: t.readableRecords(cr),
	}
	for i := range cr.Segments {
		g := &cr.Segments[i]
		d.Segments = append(d.Segments, SegmentDescription{
			ID: g.ID, Epoch: g.Epoch, Start: g.Base, End: g.End, Sealed: true, Bytes: g.Bytes,
			InBucket: g.Object.Committed(), Released: g.Released(),
		})
		d.Bytes += g.Bytes
	}
	if cr.Open == nil {
		return d
	}
	if r := t.ActiveRange(cr.KeyRange.First); r.id == cr.ID {
		d.Load = r.Load()
	}
	now := t.highWatermarkOf(cr)
	d.Segments = append(d.Segments, SegmentDescription{
		ID: cr.Open.ID, Epoch: cr.Open.Epoch, Start: cr.Open.Base, End: now.End, Bytes: now.Bytes,
	})
	d.Bytes += now.Bytes
	return d
}
