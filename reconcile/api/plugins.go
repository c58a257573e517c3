package api

// Methods for the controller's plugins.
var (
	// PluginList lists the plugins that the controller has or should have.
	PluginList = Call[None, Plugins]{"system", "listPlugins", "mesh:system:read", Query}
	// PluginForget lets a controller start without a plugin, until a new build starts with it.
	PluginForget = Call[PluginRef, None]{"system", "forgetPlugin", "mesh:plugins:forget", Mutation}
)

// Plugins lists plugins by ID.
type Plugins struct {
	Plugins []Plugin `json:"plugins"`
}

// Plugin describes a plugin of the controller.
type Plugin struct {
	ID       string   `json:"id"`               // as passed to extension.Plugin
	Loaded   bool     `json:"loaded"`           // the responding controller has it
	Required bool     `json:"required"`         // a new controller refuses to start without it
	Source   string   `json:"source,omitempty"` // digest of the loaded source, if mesh-genesis added it
	Parts    []string `json:"parts,omitempty"`  // its steps, schedulers and other parts, as kind:id@version
}

// PluginRef names a plugin.
type PluginRef struct {
	ID string `json:"id"` // as passed to extension.Plugin
}
