package promconfig_test

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/promconfig"
	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestRulesFireForFaultsOnly(t *testing.T) {
	const tests = "testdata/rules_test.yml"
	promtool := testenv.RequireInstalled(t, "promtool")
	if out, err := exec.CommandContext(t.Context(), promtool, "test", "rules", tests).CombinedOutput(); err != nil {
		t.Errorf("promtool test rules: %v\n%s", err, out)
	}
	tested, manual := golden.Read(t, tests), golden.Read(t, "../../docs/reference/metrics.md")
	for _, alert := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(promconfig.Rules, -1) {
		if !strings.Contains(tested, "alertname: "+alert[1]+"\n        exp_alerts:\n") {
			t.Errorf("no test in %s expects %s to fire", tests, alert[1])
		}
		if !strings.Contains(manual, "`"+alert[1]+"`") {
			t.Errorf("docs/reference/metrics.md does not describe %s", alert[1])
		}
	}
}

func TestConfigQuotesNamesAndRejectsBadURL(t *testing.T) {
	config, err := promconfig.Config("lab\nglobal:", "https://[fd00::1]:7408/", "/metrics/fleet", "/metrics/targets")
	for _, want := range []string{
		`mesh "lab\nglobal:"`, `["[fd00::1]:7408"]`, `url: "https://[fd00::1]:7408/metrics/targets"`, "metrics_path: /metrics/fleet\n",
	} {
		if !strings.Contains(config, want) {
			t.Errorf("configuration lacks %s; error %v:\n%s", want, err, config)
		}
	}
	_, err = promconfig.Config("lab", "controller", "/metrics/fleet", "/metrics/targets")
	if err == nil || !strings.Contains(err.Error(), "https://HOST:PORT") {
		t.Errorf("error = %v, want one with the expected form", err)
	}
}
