package topics

import "github.com/quirelog/quire/internal/metadata/catalog"

// describeRanges returns the operator's view of the topic's ranges, including those that were split or merged.
func (t *Topic) describeRanges() []RangeDescription {
	info := t.Info()
	list := make([]RangeDescription, 0, len(info.Ranges))
	for _, cr := range info.Ranges {
		list = append(list, t.describeRange(cr))
	}
	return list
}

func (t *Topic) describeRange(cr *catalog.Range) RangeDescription {
	d := RangeDescription{
		ID: cr.ID, First: cr.KeyRange.First, Last: cr.KeyRange.Last, Epoch: cr.Epoch,
		Start: cr.Start, End: t.log.Committed(cr).Offset, Parents: cr.Parents, Children: cr.Children,
		ByLoad: cr.ByLoad,
	}
	for i := range cr.Segments {
		g := &cr.Segments[i]
		d.Segments = append(d.Segments, SegmentDescription{
			ID: g.ID, Epoch: g.Epoch, Start: g.Base, End: g.End, Sealed: true, Bytes: g.Bytes,
		})
		d.Records += g.Users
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
	d.Records += now.Users - cr.Open.UserBefore
	d.Bytes += now.Bytes
	return d
}
