package host

import (
	"strings"
	"testing"
)

func TestOnlyALeftoverPortProxyAsksToRestartDocker(t *testing.T) {
	t.Parallel()
	for program, want := range map[string]bool{"docker-proxy": true, "nginx": false} {
		got := describeListener(145, program)
		if !strings.HasPrefix(got, "process 145 ("+program+")") || strings.Contains(got, "restart Docker") != want {
			t.Errorf("describeListener(145, %q) = %q, want the process, and advice to restart Docker: %t", program, got, want)
		}
	}
}
