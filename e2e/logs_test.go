package e2e

import "testing"

func TestLongLogsOutliveReleases(t *testing.T) { meshWithIngress(t).runScript("logs") }
