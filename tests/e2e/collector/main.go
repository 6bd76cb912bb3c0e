// An OpenTelemetry Collector with only the components that the tests need. `scripts/setup.sh collector` builds it.
package main

import (
	"context"
	"log"

	"github.com/open-telemetry/opentelemetry-collector-contrib/extension/storage/filestorage"
	"go.opentelemetry.io/collector/component"
	"go.opentelemetry.io/collector/confmap"
	"go.opentelemetry.io/collector/confmap/provider/envprovider"
	"go.opentelemetry.io/collector/confmap/provider/fileprovider"
	"go.opentelemetry.io/collector/exporter/otlpexporter"
	"go.opentelemetry.io/collector/otelcol"
	"go.opentelemetry.io/collector/processor/memorylimiterprocessor"
	"go.opentelemetry.io/collector/receiver/otlpreceiver"
	"go.opentelemetry.io/collector/service/telemetry"
	"go.uber.org/zap"
)

func factoryMap[T component.Factory](factories ...T) map[component.Type]T {
	byType, err := otelcol.MakeFactoryMap(factories...)
	if err != nil {
		log.Fatal(err)
	}
	return byType
}

// logOnlyTelemetry writes JSON logs to stderr. The standard factory would also open a metrics port and link several cloud SDKs.
func logOnlyTelemetry() telemetry.Factory {
	createConfig := func() component.Config { return &struct{}{} }
	createLogger := func(context.Context, telemetry.LoggerSettings, component.Config) (*zap.Logger, component.ShutdownFunc, error) {
		logger, err := zap.NewProduction()
		return logger, nil, err
	}
	return telemetry.NewFactory(createConfig, telemetry.WithCreateLogger(createLogger))
}

func components() (otelcol.Factories, error) {
	return otelcol.Factories{
		Receivers:  factoryMap(otlpreceiver.NewFactory()),
		Processors: factoryMap(memorylimiterprocessor.NewFactory()),
		Exporters:  factoryMap(otlpexporter.NewFactory()),
		Extensions: factoryMap(filestorage.NewFactory()),
		Telemetry:  logOnlyTelemetry(),
	}, nil
}

func main() {
	providers := []confmap.ProviderFactory{fileprovider.NewFactory(), envprovider.NewFactory()}
	settings := otelcol.CollectorSettings{
		BuildInfo: component.NewDefaultBuildInfo(),
		Factories: components,
		ConfigProviderSettings: otelcol.ConfigProviderSettings{
			ResolverSettings: confmap.ResolverSettings{ProviderFactories: providers},
		},
	}
	if err := otelcol.NewCommand(settings).Execute(); err != nil {
		log.Fatal(err)
	}
}
