package builder

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// nodesFile, in the working directory, lists the mesh's node addresses, one per line. The
// BuildKit supervisor reads it and refuses connections to them.
const nodesFile = "mesh-nodes"

// openAccess unseals the job's registry logins and build secrets, and hides them from the log.
// Registry calls use the logins through the returned context.
func (r *buildRun) openAccess(ctx context.Context) (context.Context, error) {
	if sealed, ok := r.job.Access[r.builder.Name]; ok {
		if err := r.unsealAccess(sealed); err != nil {
			return nil, fault.Refused(ReasonCredential, "mesh builder issue --node "+r.builder.Name+" and push it, then build again",
				"open the build's credentials: %w", err)
		}
	}
	for _, password := range r.builder.Network.passwords() {
		r.log.addSecret(password)
	}
	for _, login := range r.access.Registries {
		r.log.addSecret(login.Password)
	}
	for _, secret := range r.access.Secrets {
		r.log.addSecretParts(string(secret))
	}
	if err := r.writeNodes(); err != nil {
		return nil, fault.Failed(ReasonWorkingDirectory, "", "write the list of nodes: %w", err)
	}
	return registry.WithUpstream(ctx, registry.UpstreamOptions{
		Access: r.access, Platforms: r.job.Platforms, Note: func(line string) { r.logf("", "%s", line) },
	}), nil
}

func (r *buildRun) unsealAccess(sealed schema.Sealed) error {
	if r.builder.OpenAccess == nil {
		return errors.New("this builder has no key")
	}
	data, err := r.builder.OpenAccess(r.job.Repository, sealed)
	if err != nil {
		return err
	}
	if json.Unmarshal(data, &r.access) != nil {
		return errors.New("invalid JSON") // the parser's message could quote a secret
	}
	return nil
}

func (r *buildRun) writeNodes() error {
	if len(r.access.Nodes) == 0 {
		return nil
	}
	return files.Write(filepath.Join(r.builder.Work, nodesFile), []byte(strings.Join(r.access.Nodes, "\n")+"\n"), 0o644, files.KeepOwner)
}

// artifactSecrets returns the build secrets that an artifact lists.
func (r *buildRun) artifactSecrets(s plan.Step) (map[string][]byte, error) {
	granted := map[string][]byte{}
	for _, name := range s.Artifact.Secrets {
		value, ok := r.access.Secrets[name]
		if !ok {
			return nil, fault.Failed(ReasonSecretMissing, fmt.Sprintf("mesh repo secret set %s %s --file FILE", r.result.Repository, name),
				"the repository has no build secret %s", name)
		}
		granted[name] = value
	}
	return granted, nil
}
