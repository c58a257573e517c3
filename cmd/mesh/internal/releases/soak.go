package releases

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
)

// SoakHelp is the help of --soak.
const SoakHelp = "how long the first replica must stay ready before the others follow; 0 also skips the comparison with the old version (default: the module's, or 10s)"

// SoakSeconds returns the value of --soak for a request, rounded up, or nil if the flag was not passed.
func SoakSeconds(cmd *cobra.Command, soak time.Duration) (*int, error) {
	if !cmd.Flags().Changed("soak") {
		return nil, nil
	}
	if soak < 0 || soak > api.MaxSoak {
		return nil, cli.UsageError("--soak %s: expected a duration between 0 and 24h", soak)
	}
	return new(int((soak + time.Second - 1) / time.Second)), nil
}
