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

// offline makes package managers fail at once in a step without a network. npm would otherwise
// retry each package for minutes.
var offline = &Network{Env: map[string]string{
	"npm_config_fetch_retries": "0", "YARN_HTTP_RETRY": "0", "PIP_RETRIES": "0", "UV_HTTP_RETRIES": "0", "CARGO_NET_RETRY": "0",
}}

// applyPolicy enforces the spec's network, cache, secret and resource rules on one operation.
func (b *Build) applyPolicy(n *node) error {
	if source := n.op.GetSource(); source != nil {
		return b.restrictSource(source)
	}
	n.metadata.IgnoreCache = b.spec.NoCache
	step := n.op.GetExec()
	if step == nil {
		return nil
	}
	if step.Network == pb.NetMode_HOST || step.Security != pb.SecurityMode_SANDBOX || len(step.CdiDevices) > 0 {
		return errors.New("RUN --network=host, --security=insecure and --device are not allowed")
	}
	if err := b.grantSecrets(step); err != nil {
		return err
	}
	b.scopeCaches(step)
	if b.spec.Network == nil || step.Network == pb.NetMode_NONE {
		step.Network = pb.NetMode_NONE
		b.addSettings(step, offline)
	} else {
		b.usesNetwork = true
		b.addSettings(step, b.spec.Network)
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

func (b *Build) cacheScope() string { return digest.FromString(b.spec.Scope).Encoded() }

func (b *Build) restrictSource(source *pb.SourceOp) error {
	switch scheme, rest, _ := strings.Cut(source.Identifier, "://"); {
	case scheme == "docker-image":
		source.Identifier, source.Attrs = "oci-layout://"+rest, map[string]string{pb.AttrOCILayoutStoreID: b.id}
	case scheme == "local":
		// The default compares sizes and times, which misses changes when times are fixed.
		source.Attrs[pb.AttrLocalDiffer] = pb.AttrLocalDifferNone
	case b.spec.Network == nil:
		return fmt.Errorf("ADD %s: %w", source.Identifier, ErrNoNetwork)
	default:
		b.usesNetwork = true
	}
	return nil
}

// scopeCaches keeps a step's cache mounts and cached result within the build's scope.
func (b *Build) scopeCaches(step *pb.ExecOp) {
	for _, mount := range step.Mounts {
		if mount.CacheOpt != nil {
			mount.CacheOpt.ID = b.cacheScope() + mount.CacheOpt.ID
			b.usesCacheMounts = true
		}
	}
	// A step's cache key covers neither secret values nor the contents of cache mounts, so the same
	// Dockerfile in another repository would receive this one's result. The ID of an optional secret
	// that does not exist changes the key and is invisible to the step.
	step.Mounts = append(step.Mounts, secretMount("/dev/mesh/scope", &pb.SecretOpt{ID: "scope/" + b.cacheScope(), Optional: true}))
}

// grantSecrets renames the secrets that a step mounts. The prefix keeps them apart from Mesh's
// settings, and changes the step's cache key when a secret is granted or revoked.
func (b *Build) grantSecrets(step *pb.ExecOp) (err error) {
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

func (b *Build) addSettings(step *pb.ExecOp, settings *Network) {
	own := variableNames(step)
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

// variableNames returns the non-empty variables that a step sets itself. Names are in upper
// case, because npm's and the proxy variables are accepted in either case.
func variableNames(step *pb.ExecOp) map[string]bool {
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

// fixCopyTimes sets the time of files copied from the context. Copies are cached by content
// alone, so the result could otherwise come from a build whose context had the current time.
func fixCopyTimes(n *node) error {
	for _, action := range n.op.GetFile().GetActions() {
		copied, from := action.GetCopy(), int(action.SecondaryInput)
		if copied != nil && from >= 0 && from < len(n.inputs) && strings.HasPrefix(n.inputs[from].op.GetSource().GetIdentifier(), "local://") {
			copied.Timestamp = epoch.UnixNano()
		}
	}
	return nil
}
