apiVersion: v2
name: quorate
description: An etcd-compatible replicated key-value store whose members follow the StatefulSet's size.
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.25.0-0"
