package schema

import "slices"

// Hosts and builders from Mesh's first release reject documents with unknown fields. The functions in this
// file find uses of newer fields, so that the controller sends those only to hosts and builders that support
// them.

type fieldNames []string

func (f *fieldNames) addIf(name string, used bool) {
	if used && !slices.Contains(*f, name) {
		*f = append(*f, name)
	}
}

// NewFields returns the module.json fields that m uses and that were added after Mesh's first release. A
// builder from that release would reject them.
func (m *Module) NewFields() []string {
	var names fieldNames
	names.addIf("inputs", len(m.Inputs) > 0)
	_, scratchIsArtifact := m.Artifacts[BaseScratch]
	for _, a := range m.Artifacts {
		names.addIf("artifacts.target", a.Target != "")
		names.addIf("artifacts.platforms", a.Kind == KindImage && len(a.Platforms) > 0)
		names.addIf("artifacts.secrets", len(a.Secrets) > 0)
		names.addIf("artifacts.network", a.Network != "")
		names.addIf("artifacts.cgo", a.CGO)
		names.addIf("artifacts.files", len(a.Files) > 0)
		names.addIf("the base scratch", a.Base == BaseScratch && !scratchIsArtifact)
	}
	for _, s := range m.OwnSecrets {
		names.addIf("own-secrets without a path", s.Path == "")
		names.addIf("own-secrets.owner", s.Owner != "")
		names.addIf("own-secrets.mode", s.Mode != "")
	}
	for _, r := range m.Resources {
		for _, name := range r.NewFields() {
			names.addIf(name, true)
		}
		for _, value := range r.Env {
			references, _ := References(value) // cannot fail: ParseModule has already rejected invalid ${…} references
			names.addIf("secret values in env", slices.ContainsFunc(references, func(r Reference) bool { return r.SecretKey() != "" }))
		}
	}
	slices.Sort(names)
	return names
}

// NewFields returns the fields that r uses and that were added after Mesh's first release. A host without
// [CapabilityApplications] would reject them.
func (r Resource) NewFields() []string {
	var names fieldNames
	names.addIf("mounts.volume", slices.ContainsFunc(r.Mounts, func(m Mount) bool { return m.Volume != "" }))
	names.addIf("mounts.disposable", slices.ContainsFunc(r.Mounts, func(m Mount) bool { return m.Disposable }))
	names.addIf("mounts.create", slices.ContainsFunc(r.Mounts, func(m Mount) bool { return m.Create }))
	names.addIf("sync-to", r.SyncTo != "")
	names.addIf("files", len(r.Files) > 0)
	names.addIf("env-file-format", r.EnvFileFormat != "")
	names.addIf("run-once", r.RunOnce)
	names.addIf("init", r.Init)
	names.addIf("working-dir", r.WorkingDir != "")
	names.addIf("hostname", r.Hostname != "")
	names.addIf("aliases", len(r.Aliases) > 0)
	names.addIf("extra-hosts", len(r.ExtraHosts) > 0)
	names.addIf("tmpfs", len(r.Tmpfs) > 0)
	names.addIf("shm-size", r.ShmSize != 0)
	names.addIf("ulimits", len(r.Ulimits) > 0)
	names.addIf("sysctls", len(r.Sysctls) > 0)
	names.addIf("drop-capabilities", len(r.DropCapabilities) > 0)
	names.addIf("groups", len(r.Groups) > 0)
	names.addIf("security-options", len(r.SecurityOptions) > 0)
	names.addIf("privileged", r.Privileged)
	names.addIf("stdin-open", r.StdinOpen)
	names.addIf("tty", r.TTY)
	names.addIf("secrets", len(r.Secrets) > 0)
	if h := r.Health; h != nil {
		names.addIf("health.timeout", h.Timeout != 0)
		names.addIf("health.path", h.Path != "")
		names.addIf("health.port", h.Port != 0)
		names.addIf("health.disable", h.Disable)
		names.addIf("health without a check", h.HTTP+h.TCP+h.Path == "" && len(h.Exec) == 0 && !h.Disable && h.Interval+h.Window > 0)
	}
	return names
}
