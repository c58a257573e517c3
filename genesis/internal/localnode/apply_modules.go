package localnode

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// ApplyModules gives the running host a signed declaration, and waits for those of the modules that it has. Unlike [Host.Apply], it
// succeeds while other modules fail.
func (h Host) ApplyModules(ctx context.Context, d schema.Declaration, modules []string) error {
	text, err := json.Marshal(d)
	if err != nil {
		return err
	}
	if err := host.CallControlSocket(ctx, h.Layout.Host(), http.MethodPost, "/apply", bytes.NewReader(text), new(int64)); err != nil {
		return fmt.Errorf("send the declaration to mesh-host: %w", err)
	}
	for _, module := range modules {
		if !slices.ContainsFunc(d.Resources, func(r schema.Resource) bool { return schema.ModuleOf(r.ID) == module }) {
			continue
		}
		if err := h.awaitModule(ctx, d.Generation, module); err != nil {
			return fmt.Errorf("restart %s: %w", module, err)
		}
	}
	return nil
}

func (h Host) awaitModule(ctx context.Context, generation int64, module string) error {
	for backoff.Sleep(ctx, 200*time.Millisecond) {
		report, err := Report(ctx, h.Layout.Host())
		if err != nil {
			return err
		}
		switch outcome, cause := report.ModuleOutcome(module, generation); outcome {
		case "":
		case host.OutcomeApplied:
			return nil
		default:
			return fmt.Errorf("%s: %s", outcome, schema.JoinOutput(cause, report.ModuleFault(module).Output))
		}
	}
	return ctx.Err()
}
