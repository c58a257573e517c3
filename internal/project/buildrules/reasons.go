package buildrules

// The reason codes that both a build and `mesh module check` report for a module.json.
const (
	ReasonNoModule      = "ModuleFileNotFound"
	ReasonInvalidModule = "InvalidModule"
)
