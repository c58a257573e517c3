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
	"github.com/mesh-control/mesh/internal/build/cosign"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// NodesFile, in the working directory, lists the mesh's node addresses, one per line. The process that
// supervises buildkitd reads it, and blocks connections from build steps to those addresses.
const NodesFile = "mesh-nodes"

// loadBuildAccess decrypts the job's registry logins and build secrets, and registers them for redaction from
// the build log. It also writes the file of node addresses that build steps must not reach. The returned
// context carries the logins for use by registry calls.
func (r *buildRun) loadBuildAccess(ctx context.Context) (context.Context, error) {
	if sealed, ok := r.job.Access[r.builder.Name]; ok {
		if err := r.unsealLoginsAndSecrets(sealed); err != nil {
			return nil, fault.Refused(ReasonCredential, "mesh builder issue --node "+r.builder.Name+" and push to that node, then build again",
				"decrypt the build's registry logins and secrets: %w", err)
		}
	}
	for _, password := range r.builder.Network.passwordsInURLs() {
		r.log.addSecretToRedact(password)
	}
	for _, login := range r.access.Registries {
		r.log.addSecretToRedact(login.Password)
	}
	for _, secret := range r.access.Secrets {
		r.log.addSecretPartsToRedact(string(secret))
	}
	if err := r.writeNodeAddressFile(); err != nil {
		return nil, fault.Failed(ReasonWorkingDirectory, "", "write the list of node addresses that build steps must not reach: %w", err)
	}
	return registry.WithUpstream(git.WithServers(ctx, r.access.Servers), registry.UpstreamOptions{
		Access: r.access, Platforms: r.job.Platforms, Digests: r.recordedDigests, Fallbacks: r.fallbackDigests(),
		Trust: r.job.Trust, VerifySignature: cosign.Verify,
		Note: func(line string) { r.logf("", "%s", line) },
	}), nil
}

func (r *buildRun) unsealLoginsAndSecrets(sealed schema.Sealed) error {
	if r.builder.OpenAccess == nil {
		return errors.New("this builder has no decryption key")
	}
	data, err := r.builder.OpenAccess(r.job.Repository, sealed)
	if err != nil {
		return err
	}
	if json.Unmarshal(data, &r.access) != nil {
		return errors.New("the decrypted credentials are not valid JSON") // the parser's message could quote a secret
	}
	return nil
}

func (r *buildRun) writeNodeAddressFile() error {
	if len(r.access.Nodes) == 0 {
		return nil
	}
	workDirMutex.Lock()
	defer workDirMutex.Unlock()
	return files.Write(filepath.Join(r.builder.Work, NodesFile), []byte(strings.Join(r.access.Nodes, "\n")+"\n"), 0o644, files.KeepOwner)
}

// artifactSecrets returns the values of the build secrets that an artifact requests in module.json, by name.
func (r *buildRun) artifactSecrets(s plan.Step) (map[string][]byte, error) {
	granted := r.privateVariables()
	for _, name := range s.Artifact.Secrets {
		if _, isVariable := granted[name]; isVariable {
			continue
		}
		value, ok := r.access.Secrets[name]
		if !ok && r.job.Environment != "" {
			remedy := fmt.Sprintf("mesh repo secret set %s %s --env %s --file FILE", r.result.Repository, name, r.job.Environment)
			return nil, fault.Failed(ReasonSecretMissing, remedy, "environment %s has no build secret %s", r.job.Environment, name)
		}
		if !ok {
			return nil, fault.Failed(ReasonSecretMissing, fmt.Sprintf("mesh repo secret set %s %s --file FILE", r.result.Repository, name),
				"the repository has no build secret %s", name)
		}
		granted[name] = value
	}
	return granted, nil
}
