package upgrade

import (
	"strings"
	"testing"
)

func TestUpgradeAdvisesReplacingAnOlderGo(t *testing.T) {
	t.Parallel()
	for have, want := range map[string]bool{"go1.26.2": true, "": true, "go1.26.8": false, "go1.26.10": false} {
		advice := goUpgradeAdvice(have, "go1.26.8", "n1", "image")
		if strings.Contains(advice, "--set toolchain-go=image && mesh deploy builder --keep-build") != want {
			t.Errorf("advice for %q = %q, want a command: %v", have, advice, want)
		}
	}
}
