package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/state/diagnosis"
	"github.com/quirelog/quire/status"
)

func (a *app) whyCommand() *cobra.Command {
	var from string
	cmd := &cobra.Command{
		Use:   "why TOPIC",
		Short: "Diagnose why a consumer receives no records",
		Long: "Diagnose why a consumer of a topic receives no records, and suggest a fix. Pass the\n" +
			"consumer's cursor and filter, or the name of its consumer group or queue.",
		Example: "  quire why orders --from end\n  quire why orders --group billing\n  quire why mails --queue sender\n  quire why orders --from CURSOR --key alice --json",
		GroupID: groupData,
		Args:    cobra.ExactArgs(1),
	}
	flags := cmd.Flags()
	flags.StringVar(&from, "from", "start", "position of the consumer: "+positionHelp)
	key := flags.String("key", "", "key that the consumer filters on")
	prefix := flags.String("key-prefix", "", "key prefix that the consumer filters on")
	group := flags.String("group", "", "consumer group to diagnose")
	kafkaGroup := flags.String("kafka-group", "", "Kafka group to diagnose, which --group also finds unless a native group has its name")
	queue := flags.String("queue", "", "queue to diagnose")
	cmd.MarkFlagsMutuallyExclusive("key", "key-prefix", "group", "kafka-group", "queue")
	cmd.MarkFlagsMutuallyExclusive("from", "group", "kafka-group", "queue")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if flags.Changed("group") && *group == "" || flags.Changed("queue") && *queue == "" {
			return usage("--group and --queue must not be empty")
		}
		if flags.Changed("kafka-group") && *kafkaGroup == "" {
			return usage("--kafka-group must not be empty")
		}
		var filter []client.FilterOption
		switch {
		case flags.Changed("key"):
			filter = append(filter, client.FilterKey([]byte(*key)))
		case flags.Changed("key-prefix"):
			filter = append(filter, client.FilterKeyPrefix([]byte(*prefix)))
		}
		return a.run(func(ctx context.Context, args []string) error {
			return a.withClient(ctx, func(ctx context.Context, c *client.Client) (err error) {
				var d client.Diagnosis
				switch {
				case *group != "":
					d, err = whyGroup(ctx, c, args[0], *group)
				case *kafkaGroup != "":
					d, err = c.WhyKafkaGroup(ctx, args[0], *kafkaGroup)
				case *queue != "":
					d, err = c.Queue(args[0], *queue).Why(ctx)
				default:
					d, err = a.whyReader(ctx, c, args[0], from, filter)
				}
				if err != nil {
					return err
				}
				return a.printDiagnosis(&d)
			})
		})(cmd, args)
	}
	return cmd
}

// whyGroup diagnoses a group, or the Kafka group with its name if there is only that.
func whyGroup(ctx context.Context, c *client.Client, topic, group string) (client.Diagnosis, error) {
	d, err := c.Group(topic, group).Why(ctx)
	if err == nil && d.Code == status.ReaderNotFound {
		if kafka, err := c.WhyKafkaGroup(ctx, topic, group); err == nil && kafka.Code == "" {
			return kafka, nil
		}
	}
	return d, err
}

// whyReader diagnoses a plain reader. An invalid value of --from is itself reported as the cause.
func (a *app) whyReader(ctx context.Context, c *client.Client, topic, from string, filter []client.FilterOption) (client.Diagnosis, error) {
	position, err := a.parsePosition(from)
	if coded := (*status.Error)(nil); errors.As(err, &coded) {
		return client.Diagnosis{
			Topic: topic, Cause: diagnosis.Refused, Severity: string(diagnosis.Critical), Code: coded.Code, What: coded.Message, Do: "use " + positionHelp,
		}, nil
	}
	return c.Why(ctx, topic, position, filter...)
}

// printDiagnosis prints d. If the cause is a rejection, it also returns an error, so that scripts can distinguish an
// unknown topic from a reader that has caught up.
func (a *app) printDiagnosis(d *client.Diagnosis) (err error) {
	text := fmt.Sprintf("%s: %s\ndo: %s\n", d.Cause, printable(d.What), printable(d.Do))
	if d.Also != "" {
		text += "also: " + printable(d.Also) + "\n"
	}
	r := diagnosis.Result{Topic: d.Topic, Cause: d.Cause, Code: d.Code, What: d.What, Do: d.Do, Also: d.Also, Severity: diagnosis.Severity(d.Severity)}
	for _, f := range d.More() {
		text += fmt.Sprintf("also: %s: %s\n  do: %s\n", f.Cause, printable(f.What), printable(f.Do))
		r.More = append(r.More, diagnosis.Finding{Cause: f.Cause, Severity: diagnosis.Severity(f.Severity), What: f.What, Do: f.Do})
	}
	if a.json {
		err = a.printJSON(r)
	} else {
		_, err = fmt.Fprint(a.stdout, text)
	}
	if err == nil && d.Code != "" {
		return &cliError{err: status.New(d.Code, "%s", d.What), printed: true}
	}
	return err
}
