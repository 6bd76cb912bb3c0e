# Members and an archive, for both charts.
federation:
  members:
    - {name: local, from: "2027-01-10T00:00:00Z"}
    - name: eu
      urls: [https://eu-a.example, https://eu-b.example]
      tokenSecretRef: {name: vt-eu, key: token}
      caSecretRef: {name: vt-eu, key: ca.crt}
      tenants: {"0:0": "7:0"}
  egressTo:
    - ipBlock: {cidr: 192.0.2.0/24}
archive:
  enabled: true
tls:
  certManager: {enabled: true}
