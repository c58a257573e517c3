package genesis

import (
	"github.com/mesh-control/mesh/genesis/internal/installation"
)

// installSteps implements the phases of an installation. The other commands repeat some of them.
type installSteps struct {
	installation.Installation
	stepOptions

	toolchains     map[string]string // imported toolchain images, by language
	machineGoProxy string            // this machine's GOPROXY, used for the installer's own builds
	builderGoProxy string            // GOPROXY that the installed builder uses; same as machineGoProxy, but "" if that URL contains credentials
}

// stepOptions are the fields of [Installer] that are not in [installation.Options].
type stepOptions struct {
	Source         string
	Programs       string
	Port           int
	Offline        bool
	PrivateRange   string
	Domain         string
	Toolchains     []string
	ReleaseURL     string
	UpgradeAll     bool
	UpgradePlugins []string
}

// configureSteps copies the options to in.steps, and returns that.
func (in *Installer) configureSteps() *installSteps {
	in.steps.Options = installation.Options{
		Dir: in.Dir, Mesh: in.Mesh, Node: in.Node, Address: in.Address, PublicAddress: in.PublicAddress, Engine: in.Engine,
		Foundation: in.Foundation, External: in.External, Carried: in.Carried, Marks: in.Marks, Out: in.Out,
	}
	in.steps.stepOptions = stepOptions{
		Source: in.Source, Programs: in.Programs, Port: in.Port, Offline: in.Offline, PrivateRange: in.PrivateRange, Domain: in.Domain,
		Toolchains: in.Toolchains, ReleaseURL: in.ReleaseURL, UpgradeAll: in.UpgradeAll, UpgradePlugins: in.UpgradePlugins,
	}
	return &in.steps
}

// run calls command with the installer's options. Even if it fails, the caller then sees the values that it resolved, such as an
// absolute Dir and the default Node.
func (in *Installer) run(command func(*installSteps) error) error {
	s := in.configureSteps()
	err := command(s)
	in.Dir = s.Dir
	in.Mesh = s.Mesh
	in.Node = s.Node
	in.Address = s.Address
	in.PublicAddress = s.PublicAddress
	in.Engine = s.Engine
	in.Foundation = s.Foundation
	in.External = s.External
	return err
}
