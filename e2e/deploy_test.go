package e2e

import "testing"

func TestLongDeployReleasesTheRequestedSource(t *testing.T) {
	meshWithIngress(t).runScript("deploy_source")
}
