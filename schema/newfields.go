package schema

import "slices"

// The first release parses documents strictly. The functions here find the fields added
// since, so that the controller sends them only to peers that support them.

type fieldNames []string

func (f *fieldNames) add(name string, used bool) {
	if used && !slices.Contains(*f, name) {
		*f = append(*f, name)
	}
}

// NewFields returns the names of the fields in use that a builder of the first release
// would refuse.
func (m *Module) NewFields() []string {
	var names fieldNames
	names.add("inputs", len(m.Inputs) > 0)
	_, scratchIsArtifact := m.Artifacts[BaseScratch]
	for _, a := range m.Artifacts {
		names.add("artifacts.target", a.Target != "")
		names.add("artifacts.platforms", a.Kind == KindImage && len(a.Platforms) > 0)
		names.add("artifacts.secrets", len(a.Secrets) > 0)
		names.add("artifacts.network", a.Network != "")
		names.add("artifacts.cgo", a.CGO)
		names.add("artifacts.files", len(a.Files) > 0)
		names.add("the base scratch", a.Base == BaseScratch && !scratchIsArtifact)
	}
	for _, s := range m.OwnSecrets {
		names.add("own-secrets without a path", s.Path == "")
		names.add("own-secrets.owner", s.Owner != "")
		names.add("own-secrets.mode", s.Mode != "")
	}
	for _, r := range m.Resources {
		for _, name := range r.NewFields() {
			names.add(name, true)
		}
		for _, value := range r.Env {
			references, _ := References(value) // ParseModule has refused invalid ones
			names.add("secret values in env", slices.ContainsFunc(references, func(r Reference) bool { return r.SecretKey() != "" }))
		}
	}
	slices.Sort(names)
	return names
}

// NewFields returns the names of the fields in use that a host without
// [CapabilityApplications] would refuse.
func (r Resource) NewFields() []string {
	var names fieldNames
	names.add("mounts.volume", slices.ContainsFunc(r.Mounts, func(m Mount) bool { return m.Volume != "" }))
	names.add("mounts.disposable", slices.ContainsFunc(r.Mounts, func(m Mount) bool { return m.Disposable }))
	names.add("mounts.create", slices.ContainsFunc(r.Mounts, func(m Mount) bool { return m.Create }))
	names.add("sync-to", r.SyncTo != "")
	names.add("files", len(r.Files) > 0)
	names.add("env-file-format", r.EnvFileFormat != "")
	names.add("run-once", r.RunOnce)
	names.add("init", r.Init)
	names.add("working-dir", r.WorkingDir != "")
	names.add("hostname", r.Hostname != "")
	names.add("aliases", len(r.Aliases) > 0)
	names.add("extra-hosts", len(r.ExtraHosts) > 0)
	names.add("tmpfs", len(r.Tmpfs) > 0)
	names.add("shm-size", r.ShmSize != 0)
	names.add("ulimits", len(r.Ulimits) > 0)
	names.add("sysctls", len(r.Sysctls) > 0)
	names.add("drop-capabilities", len(r.DropCapabilities) > 0)
	names.add("groups", len(r.Groups) > 0)
	names.add("security-options", len(r.SecurityOptions) > 0)
	names.add("privileged", r.Privileged)
	names.add("stdin-open", r.StdinOpen)
	names.add("tty", r.TTY)
	names.add("secrets", len(r.Secrets) > 0)
	if h := r.Health; h != nil {
		names.add("health.timeout", h.Timeout != 0)
		names.add("health.path", h.Path != "")
		names.add("health.port", h.Port != 0)
		names.add("health.disable", h.Disable)
		names.add("health without a check", h.HTTP+h.TCP+h.Path == "" && len(h.Exec) == 0 && !h.Disable && h.Interval+h.Window > 0)
	}
	return names
}
