package extension

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
)

// Severities of a self-check finding.
const (
	SeverityError   = "error"
	SeverityWarning = "warning"
	SeverityInfo    = "info"
)

// SelfCheck runs every extension's SelfCheck hook, with read-only transactions, and collects the findings. If
// a hook fails or panics, that is reported as a finding named "extension.<name>", and the other hooks still
// run.
func (h *Host) SelfCheck(ctx context.Context) api.SelfCheck {
	report := api.SelfCheck{OK: true, Findings: h.findUndeclaredMethods()}
	for _, e := range h.extensions {
		if e.SelfCheck == nil {
			continue
		}
		findings, err := h.runSelfCheckHook(ctx, e)
		if err != nil {
			findings = []api.Finding{{
				Check: "extension." + e.Name, Severity: SeverityError,
				Message: "self-check failed: " + err.Error(),
				Fix:     "look for extension " + e.Name + " in the controller's log",
			}}
		}
		report.Findings = append(report.Findings, findings...)
	}
	for _, f := range report.Findings {
		if f.Severity == SeverityError {
			report.OK = false
		}
	}
	return report
}

func (h *Host) runSelfCheckHook(ctx context.Context, e Extension) (findings []api.Finding, err error) {
	defer func() {
		if p := recover(); p != nil {
			findings, err = nil, fmt.Errorf("panic: %v", p)
		}
	}()
	c := *h.contexts[e.Name]
	c.Transact = func(ctx context.Context, fn func(pgx.Tx) error) error {
		return work.TransactRead(ctx, h.config.Store, fn)
	}
	return e.SelfCheck(ctx, &c)
}

// findUndeclaredMethods reports API methods that are missing from [Config.Table]. Plugins are exempt.
func (h *Host) findUndeclaredMethods() []api.Finding {
	findings := []api.Finding{}
	if h.config.Table == nil {
		return findings
	}
	for _, path := range h.order {
		m := h.methods[path]
		if _, ok := h.config.Table[path]; ok || m.plugin {
			continue
		}
		findings = append(findings, api.Finding{
			Check: "catalog.undeclared", Severity: SeverityWarning,
			Message: "API method " + path + " of extension " + m.owner + " is not in the method table",
			Fix:     "add it to the method table, or ship it as a plugin",
		})
	}
	return findings
}

// serverExtension returns the built-in extension, which serves the self-check, the version and the list of
// CLI commands.
func (h *Host) serverExtension() Extension {
	return Extension{
		Name:    "server",
		Prune:   pruneEvents,
		Catalog: Catalog{Actions: []string{api.SystemSelfCheck.Action}},
		API: func(*Context) []Method {
			return []Method{
				// Self-checks can be slow and open their own transactions, so use LongPoll to run the handler
				// outside a transaction.
				Handle(api.SystemSelfCheck, Options{LongPoll: true}, func(ctx context.Context, _ *MethodContext, _ api.None) (api.SelfCheck, error) {
					return h.SelfCheck(ctx), nil
				}),
				Handle(api.SystemVersion, Options{LongPoll: true, Filtered: true}, func(context.Context, *MethodContext, api.None) (api.VersionInfo, error) {
					return api.VersionInfo{Version: h.config.Version, Mesh: h.config.Mesh}, nil
				}),
				Handle(api.SystemCommands, Options{LongPoll: true, Filtered: true}, func(context.Context, *MethodContext, api.None) (api.CLICommands, error) {
					return api.CLICommands{Commands: h.registry.CLI()}, nil
				}),
			}
		},
	}
}
