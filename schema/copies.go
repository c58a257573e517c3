package schema

const (
	// LabelCopyOf marks a container as a further copy of another. It holds the name of the first copy, without its module.
	LabelCopyOf = "mesh.copy-of"
)
