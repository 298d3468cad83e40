package cli

import (
	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
)

// messageIDFlag adds --message-id to a command that writes a key. It returns a function that yields the
// corresponding write options.
func messageIDFlag(cmd *cobra.Command) func() []client.WriteOption {
	id := cmd.Flags().String("message-id", "",
		"make the write idempotent: repeats with this ID are deduplicated for two hours, or for the topic's "+
			"duplicate-window if that is longer")
	return func() []client.WriteOption {
		// An empty ID usually comes from an unset shell variable. It is passed on, and the client rejects it.
		if !cmd.Flags().Changed("message-id") {
			return nil
		}
		return []client.WriteOption{client.MessageID(*id)}
	}
}
