package journal

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/layout"
)

// Phase is a named, idempotent installation step.
type Phase struct {
	Name string
	Run  func(ctx context.Context) (note string, err error)
}

// Names returns the names of the phases.
func Names(phases []Phase) []string {
	names := make([]string, len(phases))
	for i, p := range phases {
		names[i] = p.Name
	}
	return names
}

// Run runs the phases in order and stops at the first failure. It prints one line per phase, and records each
// phase's start and end in the journal.
func Run(ctx context.Context, l layout.Layout, out io.Writer, phases []Phase) error {
	for i, p := range phases {
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("interrupted before phase %s: %w", p.Name, err)
		}
		started := time.Now()
		if err := Append(l, Entry{Phase: p.Name, Begun: true, At: started.UTC()}); err != nil {
			return err
		}
		note, err := p.Run(ctx)
		took := time.Since(started)
		e := Entry{Phase: p.Name, At: started.UTC(), Millis: took.Milliseconds(), Note: note}
		if err != nil {
			e.Error = err.Error()
		}
		if journalErr := Append(l, e); journalErr != nil && err == nil {
			err = journalErr
		}
		if err != nil {
			fmt.Fprintf(out, "%2d/%d %-11s failed after %s\n", i+1, len(phases), p.Name, took.Round(10*time.Millisecond))
			return fmt.Errorf("%s: %w", p.Name, err)
		}
		fmt.Fprintf(out, "%2d/%d %-11s %7.1fs  %s\n", i+1, len(phases), p.Name, took.Seconds(), note)
	}
	return nil
}
