package e2e

import "testing"

func TestLongDeployFromSeveralCheckouts(t *testing.T) { meshWithIngress(t).runScript("checkouts") }

func TestLongDeployLeavesMountedDataAlone(t *testing.T) { meshWithIngress(t).runScript("mounted_data") }
