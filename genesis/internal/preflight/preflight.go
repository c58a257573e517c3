// Package preflight checks a machine for problems that would make an installation fail. It leaves no change behind.
package preflight

import (
	"context"
	"fmt"
	"os"

	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/reconcile"
)

// Target describes the planned installation.
type Target struct {
	Layout     layout.Layout
	Mesh, Node string
	Address    string
	Engine     string   // container engine socket; "" installs a trial without containers
	Source     string   // path or URL of Mesh's source
	Programs   string   // directory of the Mesh binaries
	Carried    string   // directory of the images and Go modules for an air-gapped install
	Toolchains []string // languages, besides Go, that need a toolchain image
	Port       int      // lowest port to use; 0 means the default
	Containers bool     // whether the foundation runs in containers
	External   external.Services
	Restoring  bool // the external broker may still have the mesh's accounts

	PublicAddress string
}

// Level is the severity of a [Check].
type Level string

// Check levels. Fail prevents the installation from starting.
const (
	OK   Level = "ok"
	Warn Level = "warn"
	Fail Level = "fail"
)

// Check is the result of one preflight check.
type Check struct {
	Name    string // for example "disk"
	Level   Level
	Message string
	Fix     string // suggested remedy; empty if Level is [OK]
}

// Run performs all checks.
func Run(ctx context.Context, t Target) []Check {
	checks := []Check{
		checkRunningAsRoot(os.Getuid()).withName("rights"),
		t.checkInstallDirSpaceAndAccess().withName("disk"),
		checkMemory(meminfoBytes("MemAvailable")).withName("memory"),
		t.checkAddress().withName("address"),
		t.checkNodeName().withName("node"),
		t.checkEngine(ctx).withName("engine"),
		checkClock().withName("clock"),
		checkMachineID("/etc/machine-id").withName("machine-id"),
		t.checkNameResolution(ctx).withName("names"),
	}
	for _, check := range t.checkPrograms(ctx) {
		checks = append(checks, check.withName("programs"))
	}
	checks = append(checks, CheckSource(t.Source).withName("source"), t.checkImages().withName("images"))
	checks = append(checks, checkCABundle()...)
	checks = append(checks, t.CheckExternal(ctx)...)
	for _, check := range t.checkPorts(ctx) {
		checks = append(checks, check.withName("ports"))
	}
	for _, check := range t.checkFirewall(ctx) {
		checks = append(checks, check.withName("firewall"))
	}
	for _, check := range t.checkOtherInstallations(ctx) {
		checks = append(checks, check.withName("remains"))
	}
	return checks
}

func okCheck(format string, args ...any) Check {
	return Check{Level: OK, Message: fmt.Sprintf(format, args...)}
}

func (c Check) withName(name string) Check {
	c.Name = name
	return c
}

// checkNodeName validates the node name early. Otherwise an invalid name would be rejected only near the end
// of the installation, when the node is registered.
func (t Target) checkNodeName() Check {
	if err := reconcile.CheckNodeName(t.Node); err != nil {
		return Check{Level: Fail, Message: err.Error(), Fix: "choose another name with --node"}
	}
	return okCheck("%s of mesh %s", t.Node, t.Mesh)
}
