apiVersion: v2
name: quiver
description: A vector database that speaks PostgreSQL
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.25.0-0"
