package engine

import "fmt"

// UnsavedName returns the name for a replaced container that stays because its files could not be saved. It sorts before
// [Name], so an older host prefers the resource's current container.
func (c Container) UnsavedName() string {
	return fmt.Sprintf("mesh-unsaved.%s.%s.%.12s", c.Labels[LabelModule], c.Labels[LabelID], c.ID)
}

// IsUnsaved reports whether the container has its [Container.UnsavedName].
func (c Container) IsUnsaved() bool { return c.Name == c.UnsavedName() }
