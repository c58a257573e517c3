package e2e

import "testing"

func TestLongMaintainerDeploysAndConfiguresOneModule(t *testing.T) {
	meshWithIngress(t).runScript("maintainer")
}
