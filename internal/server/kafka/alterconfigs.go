package kafka

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/server/api"
)

type (
	alteredResource = kmsg.IncrementalAlterConfigsRequestResource
	alteredConfig   = kmsg.IncrementalAlterConfigsRequestResourceConfig
)

// alterConfigs replaces the configs that Kafka clients have set. It keeps those that are derived from native settings, since a
// reset would make a topic that keeps everything delete its records after seven days.
func alterConfigs(k *call, req *kmsg.AlterConfigsRequest, resp *kmsg.AlterConfigsResponse) error {
	resources := make([]alteredResource, len(req.Resources))
	for i, r := range req.Resources {
		resources[i] = alteredResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		for _, c := range r.Configs {
			resources[i].Configs = append(resources[i].Configs, alteredConfig{Name: c.Name, Op: kmsg.IncrementalAlterConfigOpSet, Value: c.Value})
		}
	}
	for _, out := range alterResources(k, resources, alteration{replace: true, validateOnly: req.ValidateOnly}) {
		resp.Resources = append(resp.Resources, kmsg.AlterConfigsResponseResource(out))
	}
	return nil
}

func incrementalAlterConfigs(k *call, req *kmsg.IncrementalAlterConfigsRequest, resp *kmsg.IncrementalAlterConfigsResponse) error {
	resp.Resources = alterResources(k, req.Resources, alteration{validateOnly: req.ValidateOnly})
	return nil
}

// alteration is how a request changes configs. With replace, it first unsets all that are stored.
type alteration struct{ replace, validateOnly bool }

// alterResources returns one result for each resource. Like Kafka, it changes none that the request names twice.
func alterResources(k *call, resources []alteredResource, how alteration) (results []kmsg.IncrementalAlterConfigsResponseResource) {
	key := func(r *alteredResource) [2]any { return [2]any{r.ResourceType, r.ResourceName} }
	counts := map[[2]any]int{}
	for i := range resources {
		counts[key(&resources[i])]++
	}
	for i := range resources {
		r, err := &resources[i], errRepeated
		if counts[key(r)] == 1 {
			err = alterTopic(k, r, how)
		}
		out := kmsg.IncrementalAlterConfigsResponseResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		out.ErrorCode, out.ErrorMessage = k.describeError(err)
		results = append(results, out)
	}
	return results
}

func alterTopic(k *call, r *alteredResource, how alteration) error {
	if err := checkAlteration(r); err != nil {
		return err
	}
	changes := func(s api.Settings) (map[string]string, error) {
		change := changeOf(&s)
		if how.replace {
			for name := range change.before.stored {
				change.unset(name)
			}
		}
		for _, c := range r.Configs {
			if err := change.apply(c); err != nil {
				return nil, err
			}
		}
		return k.settingsOf(change, s.Partitions, s.Replicas)
	}
	t, err := k.session.Kafka().Lookup(api.MayManage, r.ResourceName)
	if err != nil {
		return err
	}
	if how.validateOnly {
		_, err = changes(t.Settings)
		return err
	}
	if t, err = k.session.Kafka().UpdateTopic(k.ctx, r.ResourceName, changes); err == nil {
		warnIfCompacted(k, &t)
	}
	return err
}

// checkAlteration returns an error if a resource is invalid whatever its configs are.
func checkAlteration(r *alteredResource) error {
	if r.ResourceType != kmsg.ConfigResourceTypeTopic {
		return newError(kerr.InvalidRequest, "only the configs of topics can be changed: a broker's settings are those of quire serve")
	}
	for c, repeated := range distinct(r.Configs, func(c *alteredConfig) string { return c.Name }) {
		switch {
		case repeated != nil:
			return newError(kerr.InvalidRequest, "the request names the config %q more than once", c.Name)
		case c.Value == nil && c.Op != kmsg.IncrementalAlterConfigOpDelete:
			return newError(kerr.InvalidRequest, "the value of %q must not be null", c.Name)
		}
	}
	return nil
}

func (c *configChange) apply(op alteredConfig) error {
	switch value := *cmp.Or(op.Value, new("")); op.Op {
	case kmsg.IncrementalAlterConfigOpSet:
		return c.set(op.Name, value)
	case kmsg.IncrementalAlterConfigOpDelete:
		c.unset(op.Name)
		return nil
	case kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract:
		return c.edit(op.Name, value, op.Op == kmsg.IncrementalAlterConfigOpSubtract)
	}
	return newError(kerr.InvalidRequest, "unknown operation %d for %q", op.Op, op.Name)
}
