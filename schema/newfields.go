package schema

import "slices"

// Hosts from Mesh's first release reject documents with unknown fields. The functions in this file find uses of newer fields.

type fieldNames []string

func (f *fieldNames) addFieldIfUsed(name string, used bool) {
	if used && !slices.Contains(*f, name) {
		*f = append(*f, name)
	}
}

// NewFields lists the fields set in r that Mesh's first release did not have. A host rejects these fields
// unless it has [CapabilityApplications].
func (r Resource) NewFields() []string {
	names := fieldNames(r.ReleaseFields())
	names.addFieldIfUsed("mounts.volume", slices.ContainsFunc(r.Mounts, func(m Mount) bool { return m.Volume != "" }))
	names.addFieldIfUsed("mounts.disposable", slices.ContainsFunc(r.Mounts, func(m Mount) bool { return m.Disposable }))
	names.addFieldIfUsed("mounts.create", slices.ContainsFunc(r.Mounts, func(m Mount) bool { return m.Create }))
	names.addFieldIfUsed("sync-to", r.SyncTo != "")
	names.addFieldIfUsed("files", len(r.Files) > 0)
	names.addFieldIfUsed("env-file-format", r.EnvFileFormat != "")
	names.addFieldIfUsed("run-once", r.RunOnce)
	names.addFieldIfUsed("init", r.Init)
	names.addFieldIfUsed("working-dir", r.WorkingDir != "")
	names.addFieldIfUsed("hostname", r.Hostname != "")
	names.addFieldIfUsed("aliases", len(r.Aliases) > 0)
	names.addFieldIfUsed("extra-hosts", len(r.ExtraHosts) > 0)
	names.addFieldIfUsed("tmpfs", len(r.Tmpfs) > 0)
	names.addFieldIfUsed("shm-size", r.ShmSize != 0)
	names.addFieldIfUsed("ulimits", len(r.Ulimits) > 0)
	names.addFieldIfUsed("sysctls", len(r.Sysctls) > 0)
	names.addFieldIfUsed("drop-capabilities", len(r.DropCapabilities) > 0)
	names.addFieldIfUsed("groups", len(r.Groups) > 0)
	names.addFieldIfUsed("security-options", len(r.SecurityOptions) > 0)
	names.addFieldIfUsed("privileged", r.Privileged)
	names.addFieldIfUsed("stdin-open", r.StdinOpen)
	names.addFieldIfUsed("tty", r.TTY)
	names.addFieldIfUsed("secrets", len(r.Secrets) > 0)
	if h := r.Health; h != nil {
		names.addFieldIfUsed("health.timeout", h.Timeout != 0)
		names.addFieldIfUsed("health.path", h.Path != "")
		names.addFieldIfUsed("health.port", h.Port != 0)
		names.addFieldIfUsed("health.disable", h.Disable)
		names.addFieldIfUsed("health without a check", h.HTTP+h.TCP+h.Path == "" && len(h.Exec) == 0 && !h.Disable && h.Interval+h.Window > 0)
	}
	return names
}

// ReleaseFields lists those of [Resource.NewFields] that also require [CapabilityReleases].
func (r Resource) ReleaseFields() []string {
	var names fieldNames
	names.addFieldIfUsed("jobs", r.Type == TypeJob)
	names.addFieldIfUsed("when", r.When != "")
	names.addFieldIfUsed("schedule", r.Schedule != "")
	names.addFieldIfUsed("time-zone", r.TimeZone != "")
	names.addFieldIfUsed("timeout", r.Timeout != 0)
	names.addFieldIfUsed("routes", len(r.Routes) > 0)
	names.addFieldIfUsed("expand-command", r.ExpandCommand)
	names.addFieldIfUsed("handover", r.Handover)
	names.addFieldIfUsed("health.restart-after", r.Health != nil && r.Health.RestartAfter != 0)
	return names
}
