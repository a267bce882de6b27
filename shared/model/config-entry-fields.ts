/**
 * The fields of each config entry kind, in wire order. An optional object is omitted only if it was not
 * given, not if it is empty.
 */

import { AccessLogs, ServiceProxy, TransparentProxy } from './catalog.ts';
import {
  anything,
  bool,
  duration,
  durationText,
  type Fields,
  float,
  int,
  listOf,
  mapOf,
  optional,
  orNull,
  struct,
  text,
} from './schema.ts';

const optionalText = optional(text());
const flag = optional(bool());
const count = optional(int());
const texts = optional(listOf(text()));
const textMap = optional(mapOf(text()));
const listed = (fields: Fields) => orNull(listOf(struct('', fields)));
const object = (fields: Fields) => optional(struct('', fields));
const objects = (fields: Fields) => optional(listOf(struct('', fields)));

const { EnvoyExtensions, Expose, MeshGateway } = ServiceProxy.fields;

const httpHeader = {
  Name: text(),
  Present: flag,
  Exact: optionalText,
  Prefix: optionalText,
  Suffix: optionalText,
  Contains: optionalText,
  Regex: optionalText,
  Invert: flag,
  IgnoreCase: flag,
};
const headerChange = object({ Add: textMap, Set: textMap, Remove: texts });
const headerChanges = { RequestHeaders: headerChange, ResponseHeaders: headerChange };
const target = {
  Service: optionalText,
  ServiceSubset: optionalText,
  Namespace: optionalText,
  Partition: optionalText,
};
const passiveHealthCheck = object({
  Interval: optional(duration()),
  MaxFailures: count,
  EnforcingConsecutive5xx: optional(int('', { old: ['enforcing_consecutive_5xx'] })),
  EnforcingConsecutiveGatewayFailure: count,
  Consecutive5xx: optional(int('', { old: ['consecutive_5xx'] })),
  ConsecutiveGatewayFailure: count,
  MaxEjectionPercent: count,
  BaseEjectionTime: optional(duration()),
});
const connectionLimits = {
  MaxConnections: count,
  MaxPendingRequests: count,
  MaxConcurrentRequests: count,
  PassiveHealthCheck: passiveHealthCheck,
};
const Limits = object(connectionLimits);
const upstream = {
  Name: optionalText,
  Namespace: optionalText,
  Partition: optionalText,
  Peer: text(),
  EnvoyListenerJSON: optionalText,
  EnvoyClusterJSON: optionalText,
  Protocol: optionalText,
  ConnectTimeoutMs: count,
  Limits,
  PassiveHealthCheck: passiveHealthCheck,
  MeshGateway,
  BalanceOutboundConnections: optionalText,
};
const failoverPolicy = object({ Mode: optionalText, Regions: texts });
const prioritizeByLocality = object({ Mode: optionalText });
const secrets = object({ ClusterName: optionalText, CertResource: optionalText });
const gatewayTls = {
  Enabled: bool(),
  SDS: secrets,
  TLSMinVersion: optionalText,
  TLSMaxVersion: optionalText,
  CipherSuites: texts,
};
const tokenRequirement = object({
  Providers: objects({ Name: optionalText, VerifyClaims: objects({ Path: texts, Value: optionalText }) }),
});
const reference = { Kind: text(), Name: text(), SectionName: text() };
/** Consul's controllers set this status. There are no controllers here. */
const Status = struct('', { Conditions: orNull(listOf(anything())) });
const directionalTls = object({
  TLSMinVersion: optionalText,
  TLSMaxVersion: optionalText,
  CipherSuites: texts,
});
const headerFilters = listed({
  Add: orNull(mapOf(text())),
  Remove: orNull(listOf(text())),
  Set: orNull(mapOf(text())),
});
const processing = object({
  HeadersMode: optionalText,
  BodyMode: optionalText,
  TrailersMode: optionalText,
  MaxBodyBytes: count,
});
const enabled = object({ Enabled: bool() });
const httpFilters = struct('', {
  Headers: headerFilters,
  URLRewrite: orNull(struct('', { Path: text() })),
  RetryFilter: object({
    NumRetries: int(),
    RetryOn: orNull(listOf(text())),
    RetryOnStatusCodes: orNull(listOf(int())),
    RetryOnConnectFailure: bool(),
  }),
  TimeoutFilter: object({ RequestTimeout: duration(), IdleTimeout: duration() }),
  JWT: tokenRequirement,
  ExtProc: objects({
    StatPrefix: optionalText,
    Mode: optionalText,
    Overrides: object({ Processing: object({ Request: processing, Response: processing }) }),
  }),
  ExtAuthz: enabled,
});
const ResponseFilters = object({ Headers: headerFilters });
const match = { Match: text(), Name: text(), Value: text(), Invert: flag };
const policy = object({ JWT: tokenRequirement });
const routed = { Name: text(), TLS: object({ SDS: secrets }), Limits };

export const CONFIG_ENTRY_FIELDS = {
  'service-defaults': {
    Protocol: text(),
    Mode: optionalText,
    TransparentProxy,
    MutualTLSMode: optionalText,
    MeshGateway,
    Expose,
    ExternalSNI: optionalText,
    UpstreamConfig: object({ Overrides: objects(upstream), Defaults: object(upstream) }),
    Destination: object({ Addresses: texts, Port: count }),
    MaxInboundConnections: count,
    // These are plain integers, and the `Ms` suffix is part of Consul's field names.
    LocalConnectTimeoutMs: optional(int('', { file: 'local_connect_timeout_ms' })),
    LocalRequestTimeoutMs: optional(int('', { file: 'local_request_timeout_ms' })),
    BalanceInboundConnections: optionalText,
    RateLimits: object({
      InstanceLevel: struct('', {
        RequestsPerSecond: int(),
        RequestsMaxBurst: int(),
        Routes: listed({
          PathExact: text(),
          PathPrefix: text(),
          PathRegex: text(),
          RequestsPerSecond: int(),
          RequestsMaxBurst: int(),
        }),
      }),
    }),
    MaxRequestHeadersKB: optional(int('', { file: 'max_request_headers_kb' })),
    EnvoyExtensions,
  },
  'proxy-defaults': {
    Config: orNull(mapOf(anything())),
    Mode: optionalText,
    TransparentProxy,
    MutualTLSMode: optionalText,
    MeshGateway,
    Expose,
    AccessLogs,
    EnvoyExtensions,
    FailoverPolicy: failoverPolicy,
    PrioritizeByLocality: prioritizeByLocality,
  },
  'service-router': {
    Routes: listed({
      Match: object({
        HTTP: object({
          PathExact: optionalText,
          PathPrefix: optionalText,
          PathRegex: optionalText,
          CaseInsensitive: flag,
          Header: objects(httpHeader),
          QueryParam: objects({ Name: text(), Present: flag, Exact: optionalText, Regex: optionalText }),
          Methods: texts,
        }),
      }),
      Destination: object({
        ...target,
        PrefixRewrite: optionalText,
        RequestTimeout: optional(durationText()),
        IdleTimeout: optional(durationText()),
        NumRetries: count,
        RetryOnConnectFailure: flag,
        RetryOn: texts,
        RetryOnStatusCodes: optional(listOf(int())),
        ...headerChanges,
      }),
    }),
  },
  'service-splitter': { Splits: listed({ Weight: float(), ...target, ...headerChanges }) },
  'service-resolver': {
    DefaultSubset: optionalText,
    Subsets: optional(mapOf(struct('', { Filter: optionalText, OnlyPassing: flag }))),
    Redirect: object({
      ...target,
      Datacenter: optionalText,
      Peer: optionalText,
      SamenessGroup: optionalText,
    }),
    Failover: optional(
      mapOf(
        struct('', {
          Service: optionalText,
          ServiceSubset: optionalText,
          Namespace: optionalText,
          Datacenters: texts,
          Targets: objects({ ...target, Datacenter: optionalText, Peer: optionalText }),
          Policy: failoverPolicy,
          SamenessGroup: optionalText,
        }),
      ),
    ),
    PrioritizeByLocality: prioritizeByLocality,
    ConnectTimeout: optional(durationText()),
    RequestTimeout: optional(durationText()),
    LoadBalancer: object({
      Policy: optionalText,
      RingHashConfig: object({ MinimumRingSize: count, MaximumRingSize: count }),
      LeastRequestConfig: object({ ChoiceCount: count }),
      HashPolicies: objects({
        Field: optionalText,
        FieldValue: optionalText,
        CookieConfig: object({ Session: flag, TTL: optional(duration()), Path: optionalText }),
        SourceIP: flag,
        Terminal: flag,
      }),
    }),
  },
  'ingress-gateway': {
    TLS: struct('', gatewayTls),
    Listeners: listed({
      Port: int(),
      Protocol: text(),
      TLS: object(gatewayTls),
      Services: listed({
        Name: text(),
        Hosts: orNull(listOf(text())),
        Namespace: optionalText,
        Partition: optionalText,
        TLS: object({ SDS: secrets }),
        ...headerChanges,
        ...connectionLimits,
        Meta: textMap,
      }),
    }),
    Defaults: object({
      MaxConnections: int(),
      MaxPendingRequests: int(),
      MaxConcurrentRequests: int(),
      PassiveHealthCheck: passiveHealthCheck,
    }),
  },
  'terminating-gateway': {
    Services: listed({
      Name: text(),
      Namespace: optionalText,
      CAFile: optionalText,
      CertFile: optionalText,
      KeyFile: optionalText,
      SNI: optionalText,
      DisableAutoHostRewrite: flag,
    }),
  },
  'service-intentions': {
    Sources: listed({
      Name: text(),
      Namespace: optionalText,
      Partition: optionalText,
      Peer: optionalText,
      SamenessGroup: optionalText,
      Action: optionalText,
      Permissions: objects({
        Action: text(),
        HTTP: object({
          PathExact: optionalText,
          PathPrefix: optionalText,
          PathRegex: optionalText,
          Header: objects(httpHeader),
          Methods: texts,
        }),
        JWT: tokenRequirement,
      }),
      Precedence: int('The matching source with the highest precedence applies. Set by the servers.'),
      LegacyID: optionalText,
      Type: text('', { default: 'consul' }),
      Description: optionalText,
      LegacyMeta: textMap,
      LegacyCreateTime: optionalText,
      LegacyUpdateTime: optionalText,
    }),
    JWT: tokenRequirement,
  },
  mesh: {
    TransparentProxy: struct('', { MeshDestinationsOnly: bool() }),
    AllowEnablingPermissiveMutualTLS: flag,
    ValidateClusters: flag,
    TLS: object({ Incoming: directionalTls, Outgoing: directionalTls }),
    HTTP: object({
      SanitizeXForwardedClientCert: bool(),
      Incoming: object({
        RequestNormalization: object({
          InsecureDisablePathNormalization: flag,
          MergeSlashes: flag,
          PathWithEscapedSlashesAction: optionalText,
          HeadersWithUnderscoresAction: optionalText,
        }),
      }),
    }),
    Peering: object({ PeerThroughMeshGateways: bool() }),
  },
  'exported-services': {
    Services: objects({
      Name: text(),
      Namespace: optionalText,
      Consumers: objects({ Partition: optionalText, Peer: optionalText, SamenessGroup: optionalText }),
    }),
  },
  'api-gateway': {
    Listeners: listed({
      Name: text(),
      Hostname: text(),
      Port: int(),
      Protocol: text(),
      TLS: struct('', {
        Certificates: listed(reference),
        MaxVersion: text(),
        MinVersion: text(),
        CipherSuites: orNull(listOf(text())),
        SDS: secrets,
      }),
      Override: policy,
      Default: policy,
      MaxRequestHeadersKB: optional(int('', { file: 'max_request_headers_kb' })),
    }),
    TLS: object(gatewayTls),
    Defaults: Limits,
    ExtAuthz: enabled,
    Status,
  },
  'http-route': {
    Parents: listed(reference),
    Rules: listed({
      Filters: httpFilters,
      Matches: listed({
        Headers: listed(match),
        Method: text(),
        Path: struct('', { Match: text(), Value: text() }),
        Query: listed(match),
      }),
      ResponseFilters,
      Services: listed({
        ...routed,
        Weight: int('', { default: 1 }),
        Filters: httpFilters,
        ResponseFilters,
      }),
    }),
    Hostnames: orNull(listOf(text())),
    Status,
  },
  'tcp-route': { Parents: listed(reference), Services: listed(routed), Status },
  'inline-certificate': { Certificate: text(), PrivateKey: text() },
  'file-system-certificate': { Certificate: optionalText, PrivateKey: optionalText },
  'jwt-provider': {
    JSONWebKeySet: object({
      Local: object({ JWKS: optionalText, Filename: optionalText }),
      Remote: object({
        URI: optionalText,
        RequestTimeoutMs: optional(int('', { file: 'request_timeout_ms' })),
        CacheDuration: optional(duration()),
        FetchAsynchronously: flag,
        RetryPolicy: object({
          NumRetries: count,
          RetryPolicyBackOff: object({
            BaseInterval: optional(duration()),
            MaxInterval: optional(duration()),
          }),
        }),
        JWKSCluster: object({
          DiscoveryType: optionalText,
          TLSCertificates: object({
            CaCertificateProviderInstance: object({
              InstanceName: optionalText,
              CertificateName: optionalText,
            }),
            TrustedCA: object({
              Filename: optionalText,
              EnvironmentVariable: optionalText,
              InlineString: optionalText,
              InlineBytes: optionalText,
            }),
          }),
          ConnectTimeout: optional(duration()),
        }),
        UseSNI: flag,
      }),
    }),
    Issuer: optionalText,
    Audiences: texts,
    Locations: objects({
      Header: object({ Name: optionalText, ValuePrefix: optionalText, Forward: flag }),
      QueryParam: object({ Name: optionalText }),
      Cookie: object({ Name: optionalText }),
    }),
    Forwarding: object({ HeaderName: optionalText, PadForwardPayloadHeader: bool() }),
    ClockSkewSeconds: int('', { default: 30 }),
    CacheConfig: object({ Size: count }),
  },
} as const satisfies Record<string, Fields>;
