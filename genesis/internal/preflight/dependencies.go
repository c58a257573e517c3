package preflight

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/source"
	"github.com/mesh-control/mesh/internal/build/buildkitd/pinned"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/install/foundation"
	"github.com/mesh-control/mesh/registry"
)

// CheckSource checks that sourceLocation is a Mesh checkout or a Git repository. It accepts any URL without
// contacting the server.
func CheckSource(sourceLocation string) Check {
	if strings.Contains(sourceLocation, "://") {
		return okCheck("%s", sourceLocation)
	}
	dir, err := filepath.Abs(sourceLocation)
	if files.Exists(filepath.Join(dir, "go.mod")) {
		if files.Exists(filepath.Join(dir, "modules")) {
			return okCheck("%s", dir)
		}
	} else if err == nil {
		if _, err = git.Directory(dir); err == nil {
			return okCheck("%s", dir)
		}
	}
	return Check{
		Level: Fail, Message: dir + " is neither a Mesh checkout nor a Git repository",
		Fix: "run this from a Mesh checkout, or pass --source",
	}
}

// checkPrograms checks for the programs that the installer runs or copies.
func (t Target) checkPrograms(ctx context.Context) []Check {
	var missing []Check
	need := source.RequiredTools(t.Source)
	if _, err := exec.LookPath("git"); err != nil && slices.Contains(need, "git") {
		missing = append(missing, Check{Level: Fail, Message: "git is not installed", Fix: "apt-get install git"})
	}
	if err := t.checkGo(ctx); err != nil {
		missing = append(missing, Check{Level: Fail, Message: err.Error(), Fix: source.RemedyGo})
	}
	if !t.Containers {
		need = append(need, "PostgreSQL", "RabbitMQ")
		if _, err := foundation.PostgresBin(); err != nil {
			missing = append(missing, Check{Level: Fail, Message: "PostgreSQL is not installed", Fix: "apt-get install postgresql"})
		}
		if _, err := foundation.BrokerBin(); err != nil {
			missing = append(missing, Check{Level: Fail, Message: "RabbitMQ is not installed", Fix: "apt-get install rabbitmq-server"})
		}
	}
	if _, err := pinned.FindRuntime(); err != nil && t.Engine != "" {
		missing = append(missing, Check{Level: Fail, Message: "runc is not installed; BuildKit requires it", Fix: "apt-get install runc"})
	}
	for _, program := range layout.Programs {
		if !files.Exists(filepath.Join(t.Programs, program)) {
			missing = append(missing, Check{
				Level: Fail, Message: fmt.Sprintf("%s is not in %s", program, t.Programs),
				Fix: "run make build, or pass its directory with --programs",
			})
		}
	}
	slices.SortFunc(missing, func(a, b Check) int { return strings.Compare(a.Message, b.Message) })
	if len(missing) == 0 {
		return []Check{okCheck("%s", strings.Join(append(need, "Mesh binaries"), ", "))}
	}
	return missing
}

// checkGo checks this machine's Go if the installer will use it: to compile and to assemble the toolchain image, or only
// to read a checkout.
func (t Target) checkGo(ctx context.Context) error {
	if images, err := carried.ReadIndex(t.Carried); err == nil && len(images) == 0 {
		return source.CheckGo(ctx, "")
	}
	if slices.Contains(source.RequiredTools(t.Source), "go") {
		return source.CheckGo(ctx, t.Source)
	}
	return nil
}

// checkImages checks that the carried images are intact, or that images can be assembled from this machine's
// packages.
func (t Target) checkImages() Check {
	cache := t.Carried
	images, err := carried.ReadIndex(cache)
	for _, image := range images {
		err = errors.Join(err, registry.CheckLayout(image.Dir))
	}
	if err != nil {
		return Check{Level: Fail, Message: err.Error(), Fix: "copy " + cache + " to this machine again"}
	}
	if len(images) > 0 {
		return okCheck("%d carried images in %s", len(images), cache)
	}
	if t.Engine == "" {
		return okCheck("none are needed without an engine")
	}
	if _, err := carried.Toolchains(t.Toolchains...); err != nil {
		return Check{Level: Fail, Message: err.Error(), Fix: "correct --toolchains"}
	}
	if err := carried.CheckPackages(t.Containers && !t.External.HasBroker()); err != nil {
		return Check{
			Level: Fail, Message: "cannot build container images from this machine's packages: " + err.Error(),
			Fix: "install the missing package, or supply images with --carried",
		}
	}
	return okCheck("will be assembled from this machine's packages")
}
