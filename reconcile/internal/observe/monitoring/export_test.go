package monitoring

var (
	RecordModules       = recordModules
	DeleteTenantHistory = deleteTenantHistory
)
