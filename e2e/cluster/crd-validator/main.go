// Command crd-validator checks CustomResourceDefinitions as an API server does when they are created, including the
// estimated cost of their CEL rules. It uses the version of Kubernetes in go.mod, and needs no server.
//
//	crd-validator FILE...
package main

import (
	"context"
	"fmt"
	"os"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	v1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/validation"
	"sigs.k8s.io/yaml"
)

func main() {
	files := os.Args[1:]
	if len(files) == 0 {
		fmt.Fprintln(os.Stderr, "usage: crd-validator FILE...")
		os.Exit(64)
	}
	status := 0
	for _, file := range files {
		if err := validate(file); err != nil {
			fmt.Fprintf(os.Stderr, "%s is invalid: %v\n", file, err)
			status = 1
		}
	}
	os.Exit(status)
}

func validate(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var versioned v1.CustomResourceDefinition
	if err := yaml.UnmarshalStrict(text, &versioned); err != nil {
		return err
	}
	// The defaults include status.storedVersions, which the validation requires.
	v1.SetObjectDefaults_CustomResourceDefinition(&versioned)
	var internal apiextensions.CustomResourceDefinition
	err = v1.Convert_v1_CustomResourceDefinition_To_apiextensions_CustomResourceDefinition(&versioned, &internal, nil)
	if err != nil {
		return err
	}
	return validation.ValidateCustomResourceDefinition(context.Background(), &internal).ToAggregate()
}
