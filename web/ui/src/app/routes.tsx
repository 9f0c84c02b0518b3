// Maps paths to pages.

import { Lock, SearchX } from "lucide-react";
import type { ReactNode } from "react";
import { Route, Switch } from "wouter";

import { DestinationPage } from "../alerts/DestinationPage";
import { DestinationsPage } from "../alerts/DestinationsPage";
import { AuditPage } from "../audit/AuditPage";
import { ClusterPage } from "../cluster/ClusterPage";
import { CLUSTER_PAGE, CLUSTER_PERMISSION } from "../cluster/queries";
import { CorporaPage } from "../corpora/CorporaPage";
import { CorpusPage } from "../corpora/CorpusPage";
import { FeedPage } from "../feeds/FeedPage";
import { FeedsPage } from "../feeds/FeedsPage";
import { FilePage } from "../files/FilePage";
import { UnhashedFilePage } from "../files/UnhashedFilePage";
import { FindPage } from "../find/FindPage";
import { FindingsPage } from "../findings/FindingsPage";
import { HostPage } from "../hosts/HostPage";
import { HostsPage } from "../hosts/HostsPage";
import { HuntPage } from "../hunts/HuntPage";
import { HuntsPage } from "../hunts/HuntsPage";
import { OverviewPage } from "../overview/OverviewPage";
import { QueryPage } from "../queries/QueryPage";
import { ReportPage } from "../reports/ReportPage";
import { ReportsPage } from "../reports/ReportsPage";
import { REVIEW_PAGE } from "../reports/review";
import { ReviewPage } from "../reports/ReviewPage";
import { RulePage } from "../rules/RulePage";
import { RulesetPage } from "../rules/RulesetPage";
import { RulesPage } from "../rules/RulesPage";
import { ScanPage } from "../scan/ScanPage";
import { RelatedPage } from "../search/RelatedPage";
import { SearchPage } from "../search/SearchPage";
import { useTenant } from "../session/tenant";
import { SimilarPage } from "../similar/SimilarPage";
import { SuppressionsPage } from "../suppressions/SuppressionsPage";
import { TokensPage } from "../tokens/TokensPage";
import { EmptyState, LinkButton, Page } from "../ui";
import { UsersPage } from "../users/UsersPage";

export function Routes() {
  return (
    <Switch>
      <Route path="/" component={OverviewPage} />
      <Route path="/findings">
        <Require permission="Scan/ListFindings">
          <FindingsPage />
        </Require>
      </Route>
      <Route path="/hosts">
        <Require permission="Search/ListHosts">
          <HostsPage />
        </Require>
      </Route>
      <Route path="/host">
        <Require permission="Search/ListHosts">
          <HostPage />
        </Require>
      </Route>
      <Route path="/reports">
        <Require permission="Reports/ListReports">
          <ReportsPage />
        </Require>
      </Route>
      <Route path={REVIEW_PAGE}>
        <Require permission="Reports/PutReport">
          <ReviewPage />
        </Require>
      </Route>
      <Route path="/reports/:name">
        {({ name }) => (
          <Require permission="Reports/GetReport">
            <ReportPage key={name} name={name} />
          </Require>
        )}
      </Route>
      <Route path="/suppressions">
        <Require permission="Policy/GetPolicy">
          <SuppressionsPage />
        </Require>
      </Route>
      <Route path="/find">
        <Require permission="Search/LookUp">
          <FindPage />
        </Require>
      </Route>
      <Route path="/file">
        <Require permission="Search/LookUp">
          <UnhashedFilePage />
        </Require>
      </Route>
      <Route path="/files/:sha256">
        {({ sha256 }) => (
          <Require permission="Scan/ListFindings">
            <FilePage sha256={sha256} />
          </Require>
        )}
      </Route>
      <Route path="/alerts" component={DestinationsPage} />
      <Route path="/alerts/:name">{({ name }) => <DestinationPage name={name} />}</Route>
      <Route path="/rules" component={RulesPage} />
      <Route path="/rules/:name">{({ name }) => <RulesetPage name={name} />}</Route>
      <Route path="/rules/:name/rule/:rule">
        {({ name, rule }) => (
          <Require permission="Scan/ReadRuleset">
            <RulePage name={name} rule={rule} />
          </Require>
        )}
      </Route>
      <Route path="/feeds" component={FeedsPage} />
      <Route path="/feeds/:ruleset">{({ ruleset }) => <FeedPage ruleset={ruleset} />}</Route>
      <Route path="/corpora" component={CorporaPage} />
      <Route path="/corpora/:name">{({ name }) => <CorpusPage name={name} />}</Route>
      <Route path={CLUSTER_PAGE}>
        <Require permission={CLUSTER_PERMISSION}>
          <ClusterPage />
        </Require>
      </Route>
      <Route path="/hunts" component={HuntsPage} />
      <Route path="/hunts/:ruleset/:corpus">{(hunt) => <HuntPage ruleset={hunt.ruleset} corpus={hunt.corpus} />}</Route>
      <Route path="/audit">
        <Require permission="Scan/ListAudit">
          <AuditPage />
        </Require>
      </Route>
      <Route path="/search">
        <Require permission="Search/Find">
          <SearchPage />
        </Require>
      </Route>
      <Route path="/queries/:name">
        {({ name }) => (
          <Require permission="Queries/GetQuery">
            <QueryPage key={name} name={name} />
          </Require>
        )}
      </Route>
      <Route path="/related">
        <Require permission="Search/Find">
          <RelatedPage />
        </Require>
      </Route>
      <Route path="/similar">
        <Require permission="Search/Find">
          <SimilarPage />
        </Require>
      </Route>
      <Route path="/scan">
        <Require permission="OnDemand/ScanFile">
          <ScanPage />
        </Require>
      </Route>
      <Route path="/tokens" component={TokensPage} />
      <Route path="/users">
        <Require permission="Users/ListUsers">
          <UsersPage />
        </Require>
      </Route>
      <Route>
        <Page title="Not found">
          <EmptyState
            icon={SearchX}
            title="This page does not exist"
            action={<LinkButton to="/">Go to the overview</LinkButton>}
          />
        </Page>
      </Route>
    </Switch>
  );
}

function Require({ permission, children }: { permission: string; children: ReactNode }) {
  const { can, role } = useTenant();
  if (can(permission)) return children;
  return (
    <Page title="Access denied">
      <EmptyState icon={Lock} title="Your role cannot open this page">
        You have the {role} role in this tenant. Ask an administrator for a higher one.
      </EmptyState>
    </Page>
  );
}
