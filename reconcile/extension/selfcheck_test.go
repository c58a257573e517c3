package extension

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func findingsWithSeverity(severity string) []api.Finding {
	return []api.Finding{{Check: "check", Severity: severity, Message: "message", Fix: "fix", Count: 3}}
}

func extensionWithSelfCheck(name string, check func() ([]api.Finding, error)) Extension {
	return Extension{Name: name, SelfCheck: func(context.Context, *Context) ([]api.Finding, error) { return check() }}
}

func TestSelfCheckReportsErrorsAndPanicsAsFindings(t *testing.T) {
	t.Parallel()
	h, _ := startHost(t,
		extensionWithSelfCheck("good", func() ([]api.Finding, error) { return findingsWithSeverity(SeverityInfo), nil }),
		extensionWithSelfCheck("failing", func() ([]api.Finding, error) { return findingsWithSeverity(SeverityInfo), errors.New("broken") }),
		extensionWithSelfCheck("panicking", func() ([]api.Finding, error) { panic("broken") }),
		extensionWithSelfCheck("last", func() ([]api.Finding, error) { return findingsWithSeverity(SeverityWarning), nil }))
	direct := h.SelfCheck(t.Context())
	var checks []string
	for _, f := range direct.Findings {
		checks = append(checks, f.Check+"/"+f.Severity)
	}
	want := "check/info extension.failing/error extension.panicking/error check/warning"
	if got := strings.Join(checks, " "); got != want || direct.OK {
		t.Errorf("found %s, ok %v; want %s", got, direct.OK, want)
	}
	response, err := h.Invoke(t.Context(), admin, "system/selfCheck", nil)
	if err != nil {
		t.Fatal(err)
	}
	if fmt.Sprint(response) != fmt.Sprint(direct) {
		t.Errorf("system/selfCheck = %v, want %v", response, direct)
	}
}

func TestSelfCheckFailsOnlyOnErrorSeverity(t *testing.T) {
	t.Parallel()
	for severity, want := range map[string]bool{SeverityError: false, SeverityWarning: true, SeverityInfo: true} {
		h := newHost(t, Config{Extensions: []Extension{extensionWithSelfCheck("a", func() ([]api.Finding, error) { return findingsWithSeverity(severity), nil })}})
		if got := h.SelfCheck(t.Context()).OK; got != want {
			t.Errorf("severity %s: OK = %v, want %v", severity, got, want)
		}
	}
}
