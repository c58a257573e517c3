package reconciletest

// CatalogueSpeaks calls [Mesh.RecordCatalogueHeartbeat].
//
// Deprecated: use RecordCatalogueHeartbeat.
func (m *Mesh) CatalogueSpeaks() {
	m.RecordCatalogueHeartbeat()
}

// Spoil calls [Mesh.SetSourceError].
//
// Deprecated: use SetSourceError.
func (m *Mesh) Spoil(module, state, problem string) {
	m.SetSourceError(module, state, problem)
}
