package schema

// ProjectFields lists the module.json fields set in m that make a build follow what the project declares. A builder from before
// they were added would reject them.
func (m *Module) ProjectFields() []string {
	var names fieldNames
	for _, a := range m.Artifacts {
		names.addFieldIfUsed("default-version", a.DefaultVersion != "")
		names.addFieldIfUsed("a bundle's args", a.Kind == KindBundle && len(a.Args) > 0)
		names.addFieldIfUsed("skip-migration", a.SkipMigration)
	}
	for _, profile := range m.Profiles {
		names.addFieldIfUsed("profiles.steps", len(profile.Steps) > 0)
	}
	names.addFieldIfUsed("procfile", m.Procfile != nil)
	names.addFieldIfUsed("compose.strict", m.Compose != nil && m.Compose.Strict)
	names.addFieldIfUsed("build-variables", m.BuildVariables != nil)
	names.addFieldIfUsed("restore-points", m.RestorePoints != "")
	m.addDatabaseFields(&names)
	return names
}
