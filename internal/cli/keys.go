package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/status"
)

func (a *app) cacheCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "cache",
		Short:   "Read, write and watch the keys of a cache or an indexed log",
		Example: "  quire topic create sessions --type cache\n  quire cache put sessions ada online --ttl 30m\n  quire cache get sessions ada",
		GroupID: groupData,
	}
	for _, sub := range []*cobra.Command{
		a.cachePutCommand(), a.cacheGetCommand(), a.cacheTouchCommand(), a.cacheDeleteCommand(), a.cacheScanCommand(), a.cacheWatchCommand(),
	} {
		cmd.AddCommand(a.withTopicCompletion(sub, cobra.ShellCompDirectiveNoFileComp))
	}
	return cmd
}

func (a *app) cachePutCommand() *cobra.Command {
	var time ttlFlags
	var cond conditionFlags
	cmd := &cobra.Command{
		Use:   "put TOPIC KEY VALUE",
		Short: "Set the value of a key",
		Long: "Set the value of a key. If VALUE is -, it is read from stdin.\n\n" +
			"Without --ttl the value never expires, even if the previous value had a TTL. Use\n" +
			"--keep-ttl to keep the previous expiry. With both flags, --ttl applies only if the key\n" +
			"has no value yet.",
		Example: "  quire cache put sessions ada online --ttl 30m\n  quire cache put sessions ada away --keep-ttl\n" +
			"  quire cache put locks job-7 me --if-absent",
		Args: cobra.ExactArgs(3),
	}
	time.flags(cmd, "time to live of the value; 0 means no expiry", "keep the expiry of the previous value")
	cond.flags(cmd, true)
	messageID := messageIDFlag(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		value, err := a.readValue(args[2])
		if err != nil {
			return err
		}
		opts := slices.Concat(cond.options(), time.options(), messageID())
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			version, err := c.Cache(args[0]).Put(ctx, []byte(args[1]), value, opts...)
			if err != nil {
				return err
			}
			return a.printVersion(version)
		})
	})
	return cmd
}

// ttlFlags holds --ttl and --keep-ttl.
type ttlFlags struct {
	ttl  time.Duration
	keep bool
}

func (l *ttlFlags) flags(cmd *cobra.Command, ttl, keep string) {
	durationVar(cmd.Flags(), &l.ttl, "ttl", 0, ttl)
	cmd.Flags().BoolVar(&l.keep, "keep-ttl", false, keep)
}

func (l *ttlFlags) options() (opts []client.WriteOption) {
	if l.ttl != 0 {
		opts = append(opts, client.TTL(l.ttl))
	}
	if l.keep {
		opts = append(opts, client.KeepTTL())
	}
	return opts
}

func (a *app) cacheTouchCommand() *cobra.Command {
	var ttl time.Duration
	var cond conditionFlags
	cmd := &cobra.Command{
		Use:   "touch TOPIC KEY",
		Short: "Change the TTL of a key",
		Long: "Set a key to expire after --ttl, or remove its expiry with --ttl 0. The value is\n" +
			"unchanged but gets a new version. The exit status is 3 if the key has no value.",
		Example: "  quire cache touch sessions ada --ttl 30m",
		Args:    cobra.ExactArgs(2),
	}
	durationVar(cmd.Flags(), &ttl, "ttl", 0, "time to live from now; 0 means no expiry")
	_ = cmd.MarkFlagRequired("ttl")
	cond.flags(cmd, false)
	messageID := messageIDFlag(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			version, err := c.Cache(args[0]).Touch(ctx, []byte(args[1]), ttl, append(cond.options(), messageID()...)...)
			if err != nil {
				return err
			}
			return a.printVersion(version)
		})
	})
	return cmd
}

// conditionFlags holds the flags that make a write conditional.
type conditionFlags struct {
	absent  bool
	version string
	changed func(flag string) bool
}

func (c *conditionFlags) flags(cmd *cobra.Command, absent bool) {
	c.changed = cmd.Flags().Changed
	if absent {
		cmd.Flags().BoolVar(&c.absent, "if-absent", false, "write only if the key has no value")
	}
	cmd.Flags().StringVar(&c.version, "if-version", "", "write only if this is the key's current version (compare-and-set)")
}

func (c *conditionFlags) options() (opts []client.WriteOption) {
	if c.absent {
		opts = append(opts, client.IfAbsent())
	}
	// An empty version usually comes from an unset shell variable. Pass it on, so that the write does not
	// silently become unconditional.
	if c.changed("if-version") {
		opts = append(opts, client.IfVersion(c.version))
	}
	return opts
}

// consistencyFlag is the value of --read, which selects the consistency of a read.
type consistencyFlag string

func (f *consistencyFlag) flag(cmd *cobra.Command) {
	cmd.Flags().Var(f, "read", "read consistency: lease (relies on the leader's lease), quorum (confirms with a "+
		"majority of replicas) or stale-ok (may return stale data)")
}

func (f *consistencyFlag) String() string { return string(*f) }

// Type implements pflag.Value.
func (f *consistencyFlag) Type() string { return "string" }

// Set implements pflag.Value.
func (f *consistencyFlag) Set(s string) error {
	switch *f = consistencyFlag(s); s {
	case "lease", "quorum", "stale-ok":
		return nil
	}
	return errors.New("must be lease, quorum or stale-ok")
}

func (f *consistencyFlag) options() []client.GetOption {
	switch *f {
	case "quorum":
		return []client.GetOption{client.ByQuorum()}
	case "stale-ok":
		return []client.GetOption{client.StaleOK()}
	}
	return nil
}

func (a *app) printVersion(version string) error {
	if a.json {
		return a.printJSON(map[string]any{"version": version})
	}
	_, err := fmt.Fprintln(a.stdout, a.either("version "+version, version))
	return err
}

func (a *app) cacheGetCommand() *cobra.Command {
	var version string
	var by consistencyFlag
	cmd := &cobra.Command{
		Use:     "get TOPIC KEY",
		Short:   "Print the value of a key",
		Long:    "Print the value of a key. The exit status is 3 if it has none.",
		Example: "  quire cache get sessions ada",
		Args:    cobra.ExactArgs(2),
	}
	cmd.Flags().StringVar(&version, "version", "", "get this version of the value, if it is still retained")
	by.flag(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			item, found, err := c.Cache(args[0]).GetVersion(ctx, []byte(args[1]), version, by.options()...)
			if err != nil {
				return err
			}
			if !found {
				return status.New(status.KeyNotFound, "key %q of topic %q has no value", args[1], args[0])
			}
			out := bufio.NewWriter(a.stdout)
			return errors.Join(a.printItem(out, &item, false), out.Flush())
		})
	})
	return cmd
}

func (a *app) cacheDeleteCommand() *cobra.Command {
	var cond conditionFlags
	cmd := &cobra.Command{
		Use:     "delete TOPIC KEY",
		Short:   "Delete a key",
		Example: "  quire cache delete sessions ada",
		Args:    cobra.ExactArgs(2),
	}
	cond.flags(cmd, false)
	messageID := messageIDFlag(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			if err := c.Cache(args[0]).Delete(ctx, []byte(args[1]), append(cond.options(), messageID()...)...); err != nil {
				return err
			}
			if a.json {
				return a.printJSON(map[string]any{"deleted": args[1]})
			}
			return nil
		})
	})
	return cmd
}

func (a *app) cacheScanCommand() *cobra.Command {
	var f scanFlags
	cmd := &cobra.Command{
		Use:     "scan TOPIC",
		Short:   "List the keys of a cache with their values",
		Long:    "List the entries of a cache in key order, each as its key, a tab and its value." + scanCursor,
		Example: "  quire cache scan sessions --prefix a\n  quire cache scan sessions --max 100",
		Args:    cobra.ExactArgs(1),
	}
	f.add(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			return scan(ctx, a, &f, c.Cache(args[0]).ScanPage, func(out *bufio.Writer, item *client.Item) error { return a.printItem(out, item, true) })
		})
	})
	return cmd
}

// printItem prints the item's value, preceded by its key and a tab if key is set.
func (a *app) printItem(out *bufio.Writer, item *client.Item, key bool) error {
	var line []byte
	switch {
	case a.json:
		line = itemJSON("", item)
	case key:
		line = a.appendPair(nil, item.Key, item.Value)
	default:
		line = item.Value // on a terminal, stdout escapes control characters except newline and tab
	}
	_, err := out.Write(append(line, '\n'))
	return err
}

// itemJSON encodes a cache item as one JSON object, using jsonl.AppendItem with the given kind.
func itemJSON(kind string, item *client.Item) []byte {
	return jsonl.AppendItem(nil, kind, &jsonl.Item{
		Key: item.Key, Value: item.Value, Version: item.Version, Expires: item.Expires, Written: item.Written,
	})
}

// watchFlags holds the flags shared by `cache watch` and `counter watch`.
type watchFlags struct {
	key, prefix string
	retained    bool
}

func (f *watchFlags) add(cmd *cobra.Command, retained string) {
	cmd.Flags().StringVar(&f.key, "key", "", "watch only this key")
	cmd.Flags().StringVar(&f.prefix, "prefix", "", "watch only keys with this prefix")
	cmd.Flags().BoolVar(&f.retained, "retained", false, retained)
	cmd.MarkFlagsMutuallyExclusive("key", "prefix")
}

func (f *watchFlags) config() client.WatchConfig {
	w := client.WatchConfig{Retained: f.retained}
	if f.key != "" {
		w.Key = []byte(f.key)
	}
	if f.prefix != "" {
		w.Prefix = []byte(f.prefix)
	}
	return w
}

func (a *app) cacheWatchCommand() *cobra.Command {
	var f watchFlags
	cmd := &cobra.Command{
		Use:   "watch TOPIC",
		Short: "Print the changes to a cache as they happen",
		Long: "Print the changes to a cache as they happen, each as its key, a tab and its value. A key\n" +
			"without a value means that it was deleted. With --json each change is an object of type\n" +
			"put or deleted; resync-begin and resync-end enclose the snapshot that --retained prints\n" +
			"first.\n\n" +
			"If the watch falls so far behind that it misses changes, it reports this and continues\n" +
			"with a snapshot of all current values.",
		Example: "  quire cache watch sessions --retained\n  quire cache watch sessions --key ada --json",
		Args:    cobra.ExactArgs(1),
	}
	f.add(cmd, "print the current values first")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.runUntilInterrupt(ctx, func(ctx context.Context, c *client.Client) error {
			w := f.config()
			for {
				missed, err := a.watchCache(ctx, c.Cache(args[0]), w)
				if !missed || err != nil {
					return err
				}
				w.Retained = true // resync all values to make up for the missed changes
			}
		})
	})
	return cmd
}

// watchCache prints changes until the watch ends or hits a gap, in which case missed is true.
func (a *app) watchCache(ctx context.Context, c *client.Cache, w client.WatchConfig) (missed bool, err error) {
	for change, err := range c.Watch(ctx, w) {
		if gap := (*client.GapError)(nil); errors.As(err, &gap) {
			return true, a.printGap(gap.Gap)
		}
		if err == nil {
			err = a.printChange(&change)
		}
		if err != nil {
			return false, err
		}
	}
	return false, nil
}

// printGap reports missed changes in the same format as consume.
func (a *app) printGap(g client.Gap) error {
	if !a.json {
		return warnGap(a.stderr, g)
	}
	_, err := a.stdout.Write(gapJSON(g))
	return err
}

func (a *app) printChange(c *client.Change) error {
	var line []byte
	bracket := c.Kind == client.ResyncBegin || c.Kind == client.ResyncEnd
	switch {
	case a.json && bracket:
		line = fmt.Appendf(nil, `{"type":%q}`, c.Kind)
	case a.json:
		line = itemJSON(c.Kind.String(), &c.Item)
	case bracket:
		return nil
	case c.Kind == client.ValueDeleted:
		line = a.appendData(nil, c.Item.Key)
	default:
		line = a.appendPair(nil, c.Item.Key, c.Item.Value)
	}
	_, err := a.stdout.Write(append(line, '\n'))
	return err
}
