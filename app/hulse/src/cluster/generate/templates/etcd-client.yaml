useTls: true
tlsTrustCertsFilePath: /etc/hulse-cluster/storage-ca.pem
tlsCertificateFilePath: /etc/hulse-cluster/storage.pem
tlsKeyFilePath: /etc/hulse-cluster/storage.key
