package buildkit

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/buildkit/solver/pb"
	"github.com/opencontainers/go-digest"
)

// cpuPeriod is the CFS scheduling period in microseconds.
const cpuPeriod = 100_000

// offline holds environment variables that disable package managers' retries in steps without a network. npm
// would otherwise retry each package for minutes.
var offline = &Network{Env: map[string]string{
	"npm_config_fetch_retries": "0", "YARN_HTTP_RETRY": "0", "PIP_RETRIES": "0", "UV_HTTP_RETRIES": "0", "CARGO_NET_RETRY": "0",
}}

// applyPolicy enforces the build's network, cache, secret and resource limits on one operation of the
// BuildKit build graph.
func (b *Build) applyPolicy(n *graphOp) error {
	if source := n.op.GetSource(); source != nil {
		return b.applySourceOpPolicy(source)
	}
	n.metadata.IgnoreCache = b.spec.NoCache
	step := n.op.GetExec()
	if step == nil {
		return nil
	}
	if step.Network == pb.NetMode_HOST || step.Security != pb.SecurityMode_SANDBOX || len(step.CdiDevices) > 0 {
		return errors.New("RUN --network=host, --security=insecure and --device are not allowed")
	}
	if err := b.provideStepSecrets(step); err != nil {
		return err
	}
	b.isolateStepCaches(step)
	if b.spec.Network == nil || step.Network == pb.NetMode_NONE {
		step.Network = pb.NetMode_NONE
		b.injectNetworkSettings(step, offline)
	} else {
		b.usesNetwork = true
		b.injectNetworkSettings(step, b.spec.Network)
	}
	n.metadata.LinuxResources = b.resourceLimits()
	return nil
}

func (b *Build) resourceLimits() *pb.LinuxResources {
	limits := &pb.LinuxResources{Memory: b.spec.Memory, MemorySwap: b.spec.Memory}
	if b.spec.CPUs > 0 {
		limits.CpuPeriod, limits.CpuQuota = cpuPeriod, int64(b.spec.CPUs*cpuPeriod)
	}
	return limits
}

func (b *Build) hashCacheScope() string { return digest.FromString(b.spec.Scope).Encoded() }

// applySourceOpPolicy handles an operation that fetches a build input. It redirects image pulls to this build's
// base image store, and rejects downloads if the build has no network access.
func (b *Build) applySourceOpPolicy(source *pb.SourceOp) error {
	switch scheme, rest, _ := strings.Cut(source.Identifier, "://"); {
	case scheme == "docker-image":
		source.Identifier, source.Attrs = "oci-layout://"+rest, map[string]string{pb.AttrOCILayoutStoreID: b.id}
	case scheme == "local":
		// Turn off BuildKit's change detection for build context files. It compares size and modification
		// time, so it misses changes when all files have a fixed timestamp.
		source.Attrs[pb.AttrLocalDiffer] = pb.AttrLocalDifferNone
	case b.spec.Network == nil:
		return fmt.Errorf("ADD %s: %w", source.Identifier, ErrNoNetwork)
	default:
		b.usesNetwork = true
	}
	return nil
}

// isolateStepCaches prevents a RUN step from sharing cache mounts or cached results with builds of other
// repositories. [Spec.Scope] identifies the repository.
func (b *Build) isolateStepCaches(step *pb.ExecOp) {
	for _, mount := range step.Mounts {
		if mount.CacheOpt != nil {
			mount.CacheOpt.ID = b.hashCacheScope() + mount.CacheOpt.ID
			b.usesCacheMounts = true
		}
	}
	// Keep other repositories with the same Dockerfile from reusing this step's cached result. BuildKit's
	// cache key ignores secret values and cache mount contents, but includes secret IDs. So mount a dummy
	// secret whose ID is unique to this repository. The step cannot see the mount.
	step.Mounts = append(step.Mounts, secretMount("/dev/mesh/scope", &pb.SecretOpt{ID: "scope/" + b.hashCacheScope(), Optional: true}))
}

// provideStepSecrets supplies the build secrets that a RUN step requests. It changes each secret's ID to
// "granted/<name>" or "absent/<name>", depending on whether the secret is available.
//
// The ID is part of BuildKit's cache key, so granting or revoking a secret reruns the step. The prefixes also
// prevent collisions with Mesh's internal secret IDs.
func (b *Build) provideStepSecrets(step *pb.ExecOp) (err error) {
	grant := func(name string, optional bool) string {
		if value, ok := b.spec.Secrets[name]; ok {
			b.secrets["granted/"+name] = value
			return "granted/" + name
		}
		if !optional {
			err = fmt.Errorf("%w: %s", ErrNoSecret, name)
		}
		return "absent/" + name
	}
	for _, mount := range step.Mounts {
		if secret := mount.SecretOpt; secret != nil {
			secret.ID = grant(secret.ID, secret.Optional)
		}
	}
	for _, secret := range step.Secretenv {
		secret.ID = grant(secret.ID, secret.Optional)
	}
	return err
}

func (b *Build) injectNetworkSettings(step *pb.ExecOp, settings *Network) {
	own := stepEnvNames(step)
	for _, name := range slices.Sorted(maps.Keys(settings.Env)) {
		if !own[strings.ToUpper(name)] {
			b.secrets["env/"+name] = []byte(settings.Env[name])
			step.Secretenv = append(step.Secretenv, &pb.SecretEnv{ID: "env/" + name, Name: name})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(settings.Files)) {
		b.secrets["file"+name] = settings.Files[name]
		step.Mounts = append(step.Mounts, secretMount(name, &pb.SecretOpt{ID: "file" + name, Mode: 0o444}))
	}
}

// stepEnvNames returns the names of the non-empty environment variables that the Dockerfile sets for a RUN
// step. They are upper-cased, because tools accept npm and proxy variables in both upper and lower case.
func stepEnvNames(step *pb.ExecOp) map[string]bool {
	proxy := step.Meta.ProxyEnv
	names := map[string]bool{
		"HTTP_PROXY": proxy.GetHttpProxy() != "", "HTTPS_PROXY": proxy.GetHttpsProxy() != "", "NO_PROXY": proxy.GetNoProxy() != "",
	}
	for _, variable := range step.Meta.Env {
		if name, value, _ := strings.Cut(variable, "="); value != "" {
			names[strings.ToUpper(name)] = true
		}
	}
	for _, secret := range step.Secretenv {
		names[strings.ToUpper(secret.Name)] = true
	}
	return names
}

func secretMount(destination string, secret *pb.SecretOpt) *pb.Mount {
	return &pb.Mount{Input: int64(pb.Empty), Output: int64(pb.SkipOutput), Dest: destination, MountType: pb.MountType_SECRET, SecretOpt: secret}
}

// setFixedCopyTimestamps gives a fixed modification time to files copied from the build context. BuildKit
// caches COPY by content alone, so it could otherwise reuse the timestamps of an earlier build.
func setFixedCopyTimestamps(n *graphOp) error {
	for _, action := range n.op.GetFile().GetActions() {
		if copied := action.GetCopy(); copied != nil && n.input(action.SecondaryInput).isContext() {
			copied.Timestamp = epoch.UnixNano()
		}
	}
	return nil
}
