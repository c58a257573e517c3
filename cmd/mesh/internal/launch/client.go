package launch

import (
	"fmt"
	"io"
	"strconv"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Client plans and prepares launches as one operator.
type Client struct {
	API api.Caller // nil in a dry run without a mesh
	Log io.Writer  // receives progress and warnings
	// PrivateFile is never uploaded.
	PrivateFile string
	// OnSlowPoll is called with the repositories whose poll has exceeded [RefreshTimeout]. It may be nil.
	OnSlowPoll func(urls []string)
}

// Error is a failure that the operator can correct.
type Error = schema.LaunchError

func usageError(format string, args ...any) error {
	return &Error{Usage: true, Message: fmt.Sprintf(format, args...)}
}

func countFiles(n int) string {
	if n == 1 {
		return "1 file"
	}
	return strconv.Itoa(n) + " files"
}

func formatBytes(n int) string { return units.HumanSize(float64(n)) }
